"""An idempotent librdkafka producer: idempotent.py ADDRESS TOPIC

It sends the words of each input line in batches of their own, and prints those that were stored.
"""

import sys

from confluent_kafka import Producer

addr, topic = sys.argv[1:]
producer = Producer({"bootstrap.servers": addr, "enable.idempotence": True, "batch.num.messages": 1, "linger.ms": 0})


def delivered(error, message):
    assert not error, error
    print("record", message.value().decode(), flush=True)


for line in sys.stdin:
    for word in line.split():
        producer.produce(topic, word.encode(), partition=0, on_delivery=delivered)
    producer.flush()
