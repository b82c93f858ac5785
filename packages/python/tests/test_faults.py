"""Each fault, as confluent-kafka and aiokafka see it."""

import asyncio
import os
import signal
import time
from collections.abc import Iterator
from typing import Any

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.errors import TopicAuthorizationFailedError
from confluent_kafka import OFFSET_INVALID, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from seglog import Broker, BrokerError

pytestmark = pytest.mark.kafka_broker(topics={"orders": 1})

PATIENCE = 60  # seconds; it matters only when a test fails


def config(broker: Broker) -> dict[str, Any]:
    return {"bootstrap.servers": broker.bootstrap_servers, "reconnect.backoff.ms": 10, "retry.backoff.ms": 10}


def send(producer: Producer, value: bytes) -> int | None:
    """Return the error code of the delivery, if there is one."""
    errors: list[KafkaError | None] = []
    producer.produce("orders", value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(PATIENCE) == 0
    (error,) = errors
    return error.code() if error else None


def stored(consumer: Consumer) -> list[bytes | None]:
    _, end = consumer.get_watermark_offsets(TopicPartition("orders", 0), PATIENCE)
    consumer.assign([TopicPartition("orders", 0, 0)])
    return [record.value() for record in consumer.consume(end, PATIENCE)]


def commit(consumer: Consumer, offset: int) -> None:
    consumer.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)


def committed(consumer: Consumer) -> int:
    return consumer.committed([TopicPartition("orders", 0)], PATIENCE)[0].offset


@pytest.fixture
def producer(kafka_broker: Broker) -> Producer:
    return Producer(config(kafka_broker))


@pytest.fixture
def consumer(kafka_broker: Broker) -> Iterator[Consumer]:
    own = {"group.id": "billing", "enable.auto.commit": False, "fetch.wait.max.ms": 10, "fetch.error.backoff.ms": 10}
    client = Consumer(config(kafka_broker) | own)
    yield client
    client.close()


def test_a_refused_produce_is_not_stored(kafka_broker: Broker, producer: Producer, consumer: Consumer) -> None:
    kafka_broker.fail_produces(error=KafkaError.INVALID_RECORD)
    assert send(producer, b"refused") == KafkaError.INVALID_RECORD
    assert send(producer, b"accepted") is None
    assert stored(consumer) == [b"accepted"]


def test_a_count_of_zero_ends_a_fault(kafka_broker: Broker, producer: Producer) -> None:
    kafka_broker.fail_produces(100, "INVALID_RECORD")
    kafka_broker.fail_produces(0)
    assert send(producer, b"accepted") is None


@pytest.mark.parametrize(("idempotent", "copies"), [(False, 2), (True, 1)])
def test_a_lost_ack_duplicates_unless_the_producer_is_idempotent(
    kafka_broker: Broker, consumer: Consumer, idempotent: bool, copies: int
) -> None:
    kafka_broker.lose_acks()
    assert send(Producer(config(kafka_broker) | {"enable.idempotence": idempotent}), b"created") is None
    assert kafka_broker.requests("Produce") == 2
    assert stored(consumer) == [b"created"] * copies


def test_a_refused_fetch_reaches_the_consumer(kafka_broker: Broker, consumer: Consumer) -> None:
    kafka_broker.fail_fetches(error="TOPIC_AUTHORIZATION_FAILED")
    consumer.assign([TopicPartition("orders", 0, 0)])
    errors = [event.error() for event in consumer.consume(1, PATIENCE)]
    assert [error and error.code() for error in errors] == [KafkaError.TOPIC_AUTHORIZATION_FAILED]


def test_clients_retry_the_default_errors(kafka_broker: Broker, producer: Producer, consumer: Consumer) -> None:
    kafka_broker.fail_produces()
    kafka_broker.fail_fetches()
    kafka_broker.fail_commits()
    assert send(producer, b"created") is None
    assert stored(consumer) == [b"created"]
    commit(consumer, 1)
    assert min(kafka_broker.requests(kind) for kind in ("Produce", "Fetch", "OffsetCommit")) >= 2


def test_a_refused_commit_is_not_stored(kafka_broker: Broker, consumer: Consumer) -> None:
    kafka_broker.fail_commits(error="GROUP_AUTHORIZATION_FAILED")
    with pytest.raises(KafkaException, match="GROUP_AUTHORIZATION_FAILED"):
        commit(consumer, 0)
    assert committed(consumer) == OFFSET_INVALID


def test_a_forgotten_group_has_no_offsets(kafka_broker: Broker, consumer: Consumer) -> None:
    commit(consumer, 0)
    assert committed(consumer) == 0
    kafka_broker.forget_group("billing")
    assert committed(consumer) == OFFSET_INVALID


def test_a_delay_holds_a_request_until_its_connection_is_cut(kafka_broker: Broker, producer: Producer) -> None:
    assert send(producer, b"first") is None
    kafka_broker.delay(3600)
    producer.produce("orders", b"second")
    deadline = time.monotonic() + PATIENCE
    while kafka_broker.requests("Produce") < 2:
        assert time.monotonic() < deadline
        producer.poll(0.01)
    assert producer.flush(0.2) == 1
    kafka_broker.delay(0)
    kafka_broker.close_connections()
    assert producer.flush(PATIENCE) == 0


def test_a_restart_keeps_address_records_and_offsets(
    kafka_broker: Broker, producer: Producer, consumer: Consumer
) -> None:
    assert send(producer, b"before") is None
    commit(consumer, 1)
    kafka_broker.restart()
    assert send(producer, b"after") is None
    assert committed(consumer) == 1
    assert stored(consumer) == [b"before", b"after"]
    kafka_broker.stop()
    assert kafka_broker.log.count("msg=started") == 2


def test_clients_outlast_a_shutdown_a_kill_and_a_signal(
    kafka_broker: Broker, producer: Producer, consumer: Consumer
) -> None:
    for end in (kafka_broker.shutdown, kafka_broker.kill):
        assert send(producer, b"before") is None
        end()
        with pytest.raises(BrokerError, match="is down"):
            kafka_broker.topics()
        kafka_broker.start_again()
    os.kill(kafka_broker.pid, signal.SIGKILL)
    kafka_broker.restart()
    assert send(producer, b"after") is None
    assert stored(consumer) == [b"before", b"before", b"after"]
    with pytest.raises(BrokerError, match="is running"):
        kafka_broker.start_again()
    kafka_broker.stop()
    assert not kafka_broker.directory.exists()


@pytest.mark.kafka_broker(
    topics={"orders": 1},
    settings={
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule"
        ' required user_admin="secret" user_shop="secret";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": ["User:root", "User:admin"],
    },
)
def test_only_a_super_user_writes(kafka_broker: Broker) -> None:
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.password": "secret"}
    for user, error in (("admin", None), ("shop", KafkaError.TOPIC_AUTHORIZATION_FAILED)):
        assert send(Producer(config(kafka_broker) | login | {"sasl.username": user}), b"created") == error
    assert kafka_broker.listeners == [kafka_broker.bootstrap_servers]


def test_a_production_topic_with_three_replicas_is_accepted(kafka_broker: Broker) -> None:
    admin = AdminClient(config(kafka_broker))
    topic = NewTopic("payments", 2, 3, config={"min.insync.replicas": "2"})
    admin.create_topics([topic])["payments"].result(PATIENCE)
    assert kafka_broker.topics() == {"orders": 1, "payments": 2}


def test_aiokafka_sees_a_refusal_and_goes_on(kafka_broker: Broker) -> None:
    async def exchange() -> object:
        servers = kafka_broker.bootstrap_servers
        async with AIOKafkaProducer(bootstrap_servers=servers) as producer:
            kafka_broker.fail_produces(error="TOPIC_AUTHORIZATION_FAILED")
            with pytest.raises(TopicAuthorizationFailedError):
                await producer.send_and_wait("orders", b"refused")
            await producer.send_and_wait("orders", b"accepted")
        async with AIOKafkaConsumer(
            "orders", bootstrap_servers=servers, group_id="billing", auto_offset_reset="earliest", fetch_max_wait_ms=10
        ) as consumer:
            return (await consumer.getone()).value

    assert asyncio.run(asyncio.wait_for(exchange(), PATIENCE)) == b"accepted"
