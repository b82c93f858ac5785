"""The fixture ``kafka_broker``. pytest finds this module by its entry point."""

from collections.abc import Iterator

import pytest

from . import Broker, start_broker


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "kafka_broker(topics=None, settings=None, directory=None): how the fixture kafka_broker starts"
    )


@pytest.fixture
def kafka_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """An empty Kafka broker for this test alone. The marker of the same name has its topics and settings."""
    marker = request.node.get_closest_marker("kafka_broker")
    with start_broker(*marker.args, **marker.kwargs) if marker else start_broker() as broker:
        yield broker
    request.node.add_report_section("teardown", "kafka_broker", broker.log)  # pytest shows it after a failure
