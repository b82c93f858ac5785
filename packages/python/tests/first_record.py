"""A client of BenchmarkFirstRecord in interop/packages: first_record.py confluent|aiokafka [HOST:PORT].

It prints the milliseconds until the broker is ready, and until a record is produced and read back.
Without an address it starts the broker as the fixture does.
"""

import asyncio
import sys
import time

import aiokafka
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from seglog import start_broker


def with_confluent(servers: str) -> float:
    producer = Producer({"bootstrap.servers": servers})
    producer.produce("orders", b"created")
    assert producer.flush(60) == 0
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing", "enable.auto.commit": False})
    consumer.assign([TopicPartition("orders", 0, 0)])
    assert [record.value() for record in consumer.consume(1, 60)] == [b"created"]
    read = time.perf_counter()
    consumer.close()
    return read


async def with_aiokafka(servers: str) -> float:
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=servers) as producer:
        await producer.send_and_wait("orders", b"created")
    async with aiokafka.AIOKafkaConsumer("orders", bootstrap_servers=servers, auto_offset_reset="earliest") as consumer:
        assert (await consumer.getone()).value == b"created"
        return time.perf_counter()


def main(client: str, servers: str | None = None) -> None:
    began = time.perf_counter()
    if servers:
        admin = AdminClient({"bootstrap.servers": servers})
        admin.create_topics([NewTopic("orders", 1)])["orders"].result(60)
    else:
        servers = start_broker(topics={"orders": 1}).bootstrap_servers
    ready = time.perf_counter()
    read = with_confluent(servers) if client == "confluent" else asyncio.run(with_aiokafka(servers))
    print((ready - began) * 1000, (read - began) * 1000)


if __name__ == "__main__":
    main(*sys.argv[1:])
