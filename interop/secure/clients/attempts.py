"""Produces and consumes once with librdkafka for each argument. ../clients_test.go has the format."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, Producer


def listening(settings, results):
    def on_error(error):
        # librdkafka retries for ever, and also reports each lost connection.
        if error.code() in (KafkaError._AUTHENTICATION, KafkaError._SSL) or "alert" in error.str():
            results.append(error)

    return {**settings, "error_cb": on_error}


def produce(settings, forever):
    results = []
    producer = Producer(listening(settings, results))
    while True:
        producer.produce("orders", settings["client.id"], on_delivery=lambda error, _: results.append(error or "stored"))
        while not results:
            producer.poll(0.05)
        if not forever:
            return results[0]
        results.clear()
        time.sleep(0.05)


def consume(settings):
    results = []
    consumer = Consumer({**listening(settings, results), "group.id": settings["client.id"], "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    while not results:
        if (message := consumer.poll(0.05)) is not None:
            results.append(message.error() or message.value().decode())
    consumer.close()
    return results[0]


def attempt(line):
    name, address, protocol, mechanism, user, password, authority, cert, forever = line.split("\t")
    settings = {"client.id": name, "bootstrap.servers": address, "security.protocol": protocol, "ssl.ca.location": authority, "log_level": 0}
    if mechanism:
        settings |= {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}
    if cert:
        settings |= {"ssl.certificate.location": cert, "ssl.key.location": cert}
    os.write(1, f"{name} produce: {produce(settings, forever == 'true')}\n".encode())
    os.write(1, f"{name} consume: {consume(settings)}\n".encode())


with ThreadPoolExecutor(8) as threads:
    list(threads.map(attempt, sys.argv[1:]))
