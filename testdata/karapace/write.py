"""Writes the records of this fixture. The arguments are the broker and the registry."""

import json
import sys
from decimal import Decimal

from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

import payment_pb2  # protoc --python_out=. address.proto payment.proto

producer = Producer({"bootstrap.servers": sys.argv[1]})
registry = SchemaRegistryClient({"url": sys.argv[2]})


def send(topic, serializer, value, key=None):
    producer.produce(topic, serializer(value, SerializationContext(topic, MessageField.VALUE)), key)
    assert producer.flush(30) == 0


def referring(schema, name, subject, referred):
    registry.register_schema(subject, Schema(json.dumps(referred), "AVRO"))
    return Schema(json.dumps(schema), "AVRO", [SchemaReference(name, subject, 1)])


def order_key(text):
    return AvroSerializer(registry, '"string"')(text, SerializationContext("orders", MessageField.KEY))


customer = {"type": "record", "name": "Customer", "namespace": "shop", "fields": [{"name": "name", "type": "string"}]}
order = {"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "customer", "type": "shop.Customer"},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["new", "paid"]}},
    {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
]}
first = AvroSerializer(registry, referring(order, "shop.Customer", "customer", customer))
send("orders", first, {"id": 1, "customer": {"name": "Müller"}, "state": "new", "price": Decimal("12.50")}, order_key("order-1"))
order["fields"].append({"name": "note", "type": ["null", "string"], "default": None})
second = AvroSerializer(registry, referring(order, "shop.Customer", "customer", customer))
send("orders", second, {"id": 1, "customer": {"name": "Müller"}, "state": "paid", "price": Decimal("12.50"), "note": "by card"}, order_key("order-1"))
send("orders", second, {"id": 2**53 + 1, "customer": {"name": "Li"}, "state": "new", "price": Decimal("-0.05"), "note": None}, order_key("order-2"))

payment = payment_pb2.Payment(id=7, state="paid", address={"city": "Köln"}, at={"seconds": 1798020000}, amount={"currency_code": "EUR", "units": 12})
send("payments", ProtobufSerializer(payment_pb2.Payment, registry), payment)
send("payments", ProtobufSerializer(payment_pb2.Refund.Reason, registry), payment_pb2.Refund.Reason(text="broken"))

visit = {"title": "Visit", "type": "object", "properties": {"name": {"type": "string"}, "pages": {"type": "integer"}}, "required": ["name"]}
send("visits", JSONSerializer(json.dumps(visit), registry), {"name": "Müller", "pages": 3})

send("retired", AvroSerializer(registry, json.dumps({"type": "array", "items": "int"})), [1, 2])
registry.delete_subject("retired-value")
registry.delete_subject("retired-value", permanent=True)
