"""A Kafka broker for a test, without a JVM or a container.

    with seglog.start_broker(topics={"orders": 3}) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})

With pytest, ask for the fixture ``kafka_broker`` instead.
"""

from ._broker import Broker, BrokerError, Settings, binary_path, start_broker

__all__ = ["Broker", "BrokerError", "Settings", "binary_path", "start_broker"]
