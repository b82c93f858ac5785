"""librdkafka with its defaults. takeover_test.go describes the arguments and the output."""

import itertools
import sys
import time

from confluent_kafka import Producer

addr, topic = sys.argv[1:]
producer = Producer({"bootstrap.servers": addr})
for n in itertools.count():
    errors = []
    producer.produce(topic, str(n), on_delivery=lambda err, _: errors.append(err))
    while not errors:
        producer.poll(0.1)
    print("failed" if errors[0] else "acknowledged", n, time.time_ns() // 1_000_000, flush=True)
    time.sleep(0.02)
