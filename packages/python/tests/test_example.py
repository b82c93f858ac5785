"""The examples of the manual."""

from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, Producer

from seglog import Broker, start_broker


@pytest.mark.kafka_broker(topics={"orders": 3})
def test_orders(kafka_broker: Broker) -> None:
    servers = kafka_broker.bootstrap_servers
    kafka_broker.fail_produces(2, "NOT_ENOUGH_REPLICAS")

    producer = Producer({"bootstrap.servers": servers})
    producer.produce("orders", b"created")
    assert producer.flush(30) == 0
    assert kafka_broker.requests("Produce") == 3  # the producer has retried twice

    consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert [record.value() for record in consumer.consume(1, 30)] == [b"created"]
    consumer.close()


@pytest.fixture(scope="session")
def shared_broker() -> Iterator[Broker]:
    with start_broker(settings={"auto.create.topics.enable": False}) as broker:
        broker.create_topic("users", 6, {"cleanup.policy": "compact"})
        yield broker


def test_a_shared_broker_has_its_topics_and_settings(shared_broker: Broker) -> None:
    producer = Producer({"bootstrap.servers": shared_broker.bootstrap_servers})
    assert producer.list_topics("missing", 30).topics["missing"].error
    assert shared_broker.topics() == {"users": 6}
