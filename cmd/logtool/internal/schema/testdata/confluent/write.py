"""Prints records.json: what the serializers of confluent-kafka 2.16.2 register with a mock registry, and write."""

import base64
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import unquote, urlparse

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import duration_pb2, json_format

from bank_pb2 import Account, Common  # protoc --python_out=. bank.proto

schemas, records = {}, []


class Registry(BaseHTTPRequestHandler):
    def answer(self, status, body):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_GET(self):
        self.answer(404, {"error_code": 404, "message": "not found"})

    def do_POST(self):
        subject = unquote(urlparse(self.path).path.split("/")[2])
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.answer(200, schemas.setdefault(subject, {"subject": subject, "version": 1, "id": len(schemas) + 1, **body}))


server = HTTPServer(("127.0.0.1", 0), Registry)
threading.Thread(target=server.serve_forever, daemon=True).start()
registry = SchemaRegistryClient({"url": f"http://127.0.0.1:{server.server_port}"})


def add(topic, serializer, value, text):
    stored = serializer(value, SerializationContext(topic, MessageField.VALUE))
    records.append({"subject": topic + "-value", "stored": base64.b64encode(stored).decode(), "json": text})


def add_protobuf(message):
    text = json_format.MessageToDict(message, preserving_proto_field_name=True, always_print_fields_with_no_presence=True)
    add("bank", ProtobufSerializer(type(message), registry), message, text)


def fill(message):
    for field in message.DESCRIPTOR.fields:
        value = field.name if field.type == field.TYPE_STRING else field.number % 7 + 1
        if field.message_type:
            fill(getattr(message, field.name))
        elif field.is_repeated:
            getattr(message, field.name).append(value)
        else:
            setattr(message, field.name, value)
    return message


account = Account(limits={"day": 5}, note="", company=3, codes=[1, 2])
account.events.add().Pack(Account.Deposit(paid_in=1))
account.events.add().Pack(duration_pb2.Duration(seconds=2))
for message in account, Account.Deposit(paid_in=7), Account.Withdrawal(paid_out=7), fill(Common()):
    add_protobuf(message)
add("blobs", AvroSerializer(registry, '"bytes"'), b"abc\xff", "abc\xff")
print(json.dumps({"schemas": list(schemas.values()), "records": records}, indent=1))
