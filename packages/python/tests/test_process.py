"""How a broker starts and ends, and what remains of it. These tests need Linux."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from seglog import Broker, BrokerError, binary_path, start_broker


def wait_until(done: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not done():
        assert time.monotonic() < deadline
        time.sleep(0.01)  # a process that is not our child can only be polled


def runs(pid: int) -> bool:
    """A zombie does not count: in a container, no process may collect the status of an orphan."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


@pytest.fixture
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory in which brokers create their temporary directories."""
    (tmp_path / "tmp").mkdir()
    monkeypatch.setenv("TMPDIR", str(tmp_path / "tmp"))
    return tmp_path / "tmp"


def test_a_stop_leaves_nothing(temporary: Path) -> None:
    with start_broker(topics={"orders": 2}) as broker:
        assert list(temporary.iterdir()) == [broker.directory]
        assert runs(broker.pid)
    assert not runs(broker.pid)
    assert not list(temporary.iterdir())
    broker.stop()
    with pytest.raises(BrokerError, match="was stopped"):
        broker.topics()


@pytest.mark.parametrize("action", [Broker.topics, Broker.stop])
def test_a_killed_broker_is_reported_and_leaves_nothing(temporary: Path, action: Callable[[Broker], object]) -> None:
    with start_broker() as broker:
        os.kill(broker.pid, signal.SIGKILL)
        with pytest.raises(BrokerError, match="ended with status -9"):
            action(broker)
    assert not list(temporary.iterdir())


@pytest.mark.parametrize("as_setting", [False, True])
def test_a_given_directory_stays_also_after_a_kill(tmp_path: Path, as_setting: bool) -> None:
    options: dict[str, Any] = {"settings": {"log.dirs": str(tmp_path)}} if as_setting else {"directory": tmp_path}
    broker = start_broker(topics={"orders": 2}, **options)
    os.kill(broker.pid, signal.SIGKILL)
    with pytest.raises(BrokerError):
        broker.stop()
    with start_broker(**options) as broker:
        assert broker.topics() == {"orders": 2}
    start_broker(topics={"orders": 2}, **options).stop()
    with pytest.raises(BrokerError, match="already exists"):
        start_broker(topics={"orders": 3}, **options)


def test_a_value_can_be_a_list(tmp_path: Path) -> None:
    with start_broker(directory=tmp_path, settings={"log.cleanup.policy": ["compact", "delete"]}) as broker:
        broker.create_topic("users", 1, {"cleanup.policy": ("delete", "compact")})
    assert "delete,compact" in (tmp_path / "seglog.topics").read_text()


def test_the_environment_has_the_command(monkeypatch: pytest.MonkeyPatch) -> None:
    command = Path(sys.executable).with_name("logtool")
    assert subprocess.run([command, "no-such-command"], capture_output=True).returncode == 2
    monkeypatch.setenv("SEGLOG_BINARY", str(command))
    with start_broker() as broker:
        assert Path(f"/proc/{broker.pid}/exe").resolve().name == "logtool"


def test_a_setting_of_kafka_without_effect_is_accepted() -> None:
    with start_broker(settings={"offsets.topic.replication.factor": 1}) as broker:
        pass
    assert "offsets.topic.replication.factor has no effect" in broker.log


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"settings": {"num.partition": 2}}, "did you mean num.partitions"),
        ({"settings": {"listeners": "SASL_PLAINTEXT://:0"}}, r"set listener\.name\..* set seglog.users.file\n$"),
        ({"topics": {"a b": 1}}, "a b"),
        ({"topics": {"orders": 0}}, "0 partitions"),
        ({"topics": ["orders"]}, "want names with partitions"),
    ],
)
def test_a_failed_start_names_its_cause(temporary: Path, options: dict[str, Any], cause: str) -> None:
    with pytest.raises((BrokerError, TypeError), match=cause):
        start_broker(**options)
    assert not list(temporary.iterdir())


def test_a_refused_command_leaves_the_broker_usable(kafka_broker: Broker) -> None:
    with pytest.raises(BrokerError, match="NO_SUCH_ERROR"):
        kafka_broker.fail_produces(error="NO_SUCH_ERROR")
    assert kafka_broker.topics() == {}


def test_each_thread_gets_its_own_answer(kafka_broker: Broker) -> None:
    def create(n: int) -> int:
        kafka_broker.create_topic(f"topic-{n}", n)
        return kafka_broker.topics()[f"topic-{n}"]

    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(create, range(1, 7))) == list(range(1, 7))


def test_an_interrupted_call_does_not_shift_later_answers(kafka_broker: Broker) -> None:
    previous = signal.signal(signal.SIGALRM, signal.default_int_handler)
    os.kill(kafka_broker.pid, signal.SIGSTOP)
    try:
        os.waitpid(kafka_broker.pid, os.WUNTRACED)  # its threads run on until the signal is delivered
        signal.setitimer(signal.ITIMER_REAL, 0.5)
        with pytest.raises(KeyboardInterrupt):
            kafka_broker.topics()
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        os.kill(kafka_broker.pid, signal.SIGCONT)
        signal.signal(signal.SIGALRM, previous)
    assert kafka_broker.requests("Produce") == 0


def test_a_variable_overrides_the_program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own, other = binary_path(), tmp_path / "other"
    monkeypatch.setenv("SEGLOG_BINARY", str(other))
    with pytest.raises(BrokerError, match=r"cannot run .*other \(SEGLOG_BINARY names it\)"):
        start_broker()
    other.symlink_to("/bin/echo")
    with pytest.raises(BrokerError, match="other is not logtool"):
        start_broker()
    other.unlink()
    other.symlink_to(own)
    start_broker().stop()


def test_a_failed_test_shows_the_log(tmp_path: Path) -> None:
    (tmp_path / "test_fails.py").write_text("def test(kafka_broker): kafka_broker.create_topic('orders'); assert 0")
    command = [sys.executable, "-m", "pytest"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert 'msg="created a topic" topic=orders' in result.stdout


# Each test reports its broker, and then waits to be killed. So does a child that it has forked.
WAITING_TESTS = """
import json, os, pathlib, time, pytest

@pytest.mark.parametrize("n", range({tests}))
def test(kafka_broker, n):
    child = os.fork()
    if child:
        report = dict(broker=kafka_broker.pid, address=kafka_broker.bootstrap_servers, child=child)
        pathlib.Path(f"{{n}}.new").write_text(json.dumps(report))
        os.rename(f"{{n}}.new", f"{{n}}.json")
    else:
        kafka_broker.stop()  # the broker belongs to the parent, so this does nothing
        os.closerange(0, 3)
    time.sleep(120)
    os._exit(1)
"""


@pytest.mark.parametrize(("workers", "kill"), [(0, os.kill), (0, os.killpg), (2, os.kill)])
def test_a_killed_pytest_leaves_nothing(
    tmp_path: Path, temporary: Path, workers: int, kill: Callable[[int, int], None]
) -> None:
    tests = max(workers, 1)
    (tmp_path / "test_waits.py").write_text(WAITING_TESTS.format(tests=tests))
    command = [sys.executable, "-m", "pytest", f"-n{workers}", f"--basetemp={tmp_path / 'base'}"]
    with subprocess.Popen(command, cwd=tmp_path, start_new_session=True) as run:
        try:
            wait_until(lambda: len(list(tmp_path.glob("*.json"))) == tests)
            reports = [json.loads(path.read_text()) for path in tmp_path.glob("*.json")]
            assert len({report["address"] for report in reports}) == len(list(temporary.iterdir())) == tests
            kill(run.pid, signal.SIGKILL)
            wait_until(lambda: not any(runs(report["broker"]) for report in reports))
            assert not list(temporary.iterdir())
        finally:
            os.killpg(run.pid, signal.SIGKILL)  # the forked children
