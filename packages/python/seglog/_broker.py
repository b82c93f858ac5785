"""Runs "logtool serve --test" and sends it commands. The program checks all arguments."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, Any, cast

Settings = Mapping[str, str | int | float | bool | Sequence[str | int]]
"""Settings under Kafka's keys, such as ``{"cleanup.policy": ["compact", "delete"], "retention.ms": 1000}``."""

# The broker disconnects its clients 5 seconds after a stop, so it needs far less than this.
_STOP_SECONDS = 60
# The exit status after a panic, which a restart must not hide.
_PANIC = 2

if sys.platform == "win32":
    _PROGRAM, _CREATION_FLAGS = "logtool.exe", subprocess.CREATE_NEW_PROCESS_GROUP
else:
    _PROGRAM, _CREATION_FLAGS = "logtool", 0

PACKAGED_PROGRAM = Path(__file__).parent / "bin" / _PROGRAM


class BrokerError(Exception):
    """The broker did not start, has refused a command, or has ended."""


def binary_path() -> Path:
    """Return the path of logtool: the variable SEGLOG_BINARY, or the program in this package."""
    return Path(os.environ.get("SEGLOG_BINARY") or PACKAGED_PROGRAM).absolute()


def _setting_text(value: object, separator: str = ",") -> str:
    """Return a value as it stands in a properties file."""
    if isinstance(value, str):
        return value
    if isinstance(value, Sequence):
        return separator.join(map(_setting_text, value))
    return json.dumps(value)


def start_broker(
    *,
    topics: Mapping[str, int] | None = None,
    settings: Settings | None = None,
    directory: str | os.PathLike[str] | None = None,
) -> Broker:
    """Start a broker on a free loopback port, and return it when it is ready.

    ``topics`` maps names to numbers of partitions. ``settings`` are those of a Kafka broker.
    Without ``directory``, the data is in a temporary directory that goes with the broker.
    """
    if topics is not None and not isinstance(topics, Mapping):
        raise TypeError(f'topics is {topics!r}, want names with partitions, such as {{"orders": 3}}')
    broker = Broker(settings or {}, directory)
    try:
        existing = broker.topics()  # in a directory that is kept
        for name, partitions in (topics or {}).items():
            if (name, partitions) not in existing.items():
                broker.create_topic(name, partitions)
    except BaseException:
        broker.stop()
        raise
    return broker


class Broker:
    """A running broker, from ``start_broker``. It ends with this process at the latest.

    Any thread may call the methods. Each returns when its effect is in place.
    """

    bootstrap_servers: str
    """The broker's ``host:port``."""
    listeners: list[str]
    """The ``host:port`` of each listener, in the order of the setting ``listeners``."""
    directory: Path
    """The broker's log directory."""
    pid: int
    """The id of the broker's process."""

    def __init__(self, settings: Settings, directory: str | os.PathLike[str] | None) -> None:
        self._command = [str(binary_path()), "serve", "--test"]
        for key, value in settings.items():
            self._command.append(f"--set={key}={_setting_text(value, ';' if key == 'super.users' else ',')}")
        self._lock = threading.Lock()
        self._log = bytearray()
        try:
            ready = self._spawn([] if directory is None else ["--", os.fspath(directory)])
        except BaseException:
            _running.discard(self)
            raise
        self.bootstrap_servers = ready["bootstrap_servers"]
        self.listeners = ready["listeners"]
        self.directory = Path(ready["dir"])
        self._temporary: bool = ready["temporary"]
        self._resume: str = ready["resume"]

    def _spawn(self, arguments: list[str]) -> dict[str, Any]:
        """Start a process, and return its first line."""
        command = self._command + arguments
        try:
            # A signal to this process's group must not kill the broker before it has removed its directory.
            self._process = subprocess.Popen(
                command,
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                start_new_session=True,
                creationflags=_CREATION_FLAGS,
            )
        except OSError as error:
            cause = "SEGLOG_BINARY names it" if os.environ.get("SEGLOG_BINARY") else "install this platform's wheel"
            raise BrokerError(f"cannot run {command[0]} ({cause}): {error.strerror}") from error
        self.pid = self._process.pid
        self._stdin = cast(IO[bytes], self._process.stdin)
        self._stdout = cast(IO[bytes], self._process.stdout)
        self._unanswered = 1  # the line that says that the broker is ready
        self._log_reader = threading.Thread(target=self._read_log, name="seglog log", daemon=True)
        self._log_reader.start()
        _running.add(self)
        try:
            return self._answer()
        except BaseException:
            self._end()
            raise

    @property
    def log(self) -> str:
        """What the broker has logged so far."""
        return bytes(self._log).decode(errors="replace")

    def create_topic(self, name: str, partitions: int = 1, settings: Settings | None = None) -> None:
        """Create a topic. Without this, a client's first use creates it with one partition."""
        self._call("create_topic", topic=name, partitions=partitions, settings=dict(settings or {}))

    def topics(self) -> dict[str, int]:
        """Return the number of partitions of each topic that is not internal."""
        return dict(self._call("topics")["topics"])

    def fail_produces(self, count: int = 1, error: str | int = "NOT_ENOUGH_REPLICAS") -> None:
        """Refuse the next produce requests with an error of Kafka's protocol, and store none of them."""
        self.inject("Produce", count, error=error)

    def fail_fetches(self, count: int = 1, error: str | int = "NOT_LEADER_OR_FOLLOWER") -> None:
        """Refuse the next fetch requests."""
        self.inject("Fetch", count, error=error)

    def fail_commits(self, count: int = 1, error: str | int = "COORDINATOR_NOT_AVAILABLE") -> None:
        """Refuse the next offset commits."""
        self.inject("OffsetCommit", count, error=error)

    def lose_acks(self, count: int = 1) -> None:
        """Store the next produce requests, but close the connection instead of answering."""
        self.inject("Produce", count, drop_response=True)

    def inject(
        self,
        request: str,
        count: int = 1,
        *,
        error: str | int | None = None,
        delay: float = 0,
        drop_response: bool = False,
    ) -> None:
        """Apply a fault to the next requests of a kind, such as "JoinGroup". ``delay`` is in seconds.

        This replaces the fault that was planned for that kind, so a count of 0 ends it.
        """
        self._call(
            "inject", request=request, count=count, error=error, delay_ms=delay * 1000, drop_response=drop_response
        )

    def delay(self, seconds: float) -> None:
        """Make every request wait, until ``delay(0)``."""
        self._call("delay", delay_ms=seconds * 1000)

    def requests(self, request: str) -> int:
        """Return how many requests of a kind, such as "Produce", have arrived."""
        return int(self._call("requests", request=request)["count"])

    def close_connections(self) -> None:
        """Cut off all clients. They can connect again."""
        self._call("close_connections")

    def forget_group(self, group: str) -> None:
        """Remove a consumer group with its members and committed offsets."""
        self._call("forget_group", group=group)

    def shutdown(self) -> None:
        """Stop the broker cleanly, and keep its data. Connections are refused until ``start_again``."""
        self._call("shutdown")

    def kill(self) -> None:
        """Like ``shutdown``, but as a crash: no waiting request is answered, and the next start recovers the logs."""
        self._call("kill")

    def start_again(self) -> None:
        """Start the broker after ``shutdown`` or ``kill``, with the same address, data and planned faults."""
        self._start("start_again")

    def restart(self) -> None:
        """Stop the broker, unless it is down, and start it again."""
        self._start("restart")

    def stop(self) -> None:
        """Stop the broker for good, and remove its temporary directory. A second call does nothing."""
        with self._lock:
            if self not in _running:
                return
            _running.remove(self)
            reported = self._process.returncode is not None
            if self._end() == 0:
                return
            if self._temporary:  # a killed process has left it
                shutil.rmtree(self.directory, ignore_errors=True)
            if not reported:
                raise self._ended()

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _start(self, command: str) -> None:
        """Run a command that starts the broker. If a signal has killed the process, start another."""
        try:
            self._call(command)
        except BrokerError:
            with self._lock:
                if self not in _running or self._process.returncode in (None, _PANIC):
                    raise
                self._spawn([f"--resume={self._resume}"])

    def _call(self, command: str, **fields: object) -> dict[str, Any]:
        line = json.dumps({"command": command, **fields}, allow_nan=False).encode() + b"\n"
        with self._lock:
            if self not in _running:
                raise BrokerError("the broker was stopped, or belongs to the process that forked this one")
            if self._process.returncode is not None:
                raise self._ended()
            with contextlib.suppress(OSError):  # the missing answer reports that the broker has ended
                while line:
                    line = line[self._stdin.write(line) :]
            self._unanswered += 1
            return self._answer()

    def _answer(self) -> dict[str, Any]:
        """Return the last command's answer. A timeout or Ctrl-C may have left earlier answers unread."""
        while self._unanswered:
            line = self._stdout.readline()
            self._unanswered -= 1
            if not line:
                self._end()
                raise self._ended()
        try:
            answer: dict[str, Any] = json.loads(line)
            ok = answer["ok"]
        except (ValueError, TypeError, KeyError):
            raise BrokerError(f"{binary_path()} is not logtool: it printed {line[:200]!r}") from None
        if not ok:
            raise BrokerError(answer["error"])
        return answer

    def _read_log(self) -> None:
        with cast(IO[bytes], self._process.stderr) as stderr:
            while chunk := stderr.read(65536):
                self._log += chunk

    def _end(self) -> int:
        if self._process.returncode is None:
            with contextlib.suppress(OSError), self._stdin:  # the broker may have ended
                self._stdin.write(b'{"command":"stop"}\n')
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(_STOP_SECONDS)
            self._process.kill()
            self._process.wait()
            self._log_reader.join(_STOP_SECONDS)
            self._stdout.close()
        return self._process.returncode

    def _ended(self) -> BrokerError:
        log = re.sub(r"(?m)^try: .*\n", "", self.log)  # that advice is for a command line
        return BrokerError(f"the broker has ended with status {self._process.returncode}:\n{log[-4000:]}")


_running: set[Broker] = set()


def _leave_brokers_to_parent() -> None:
    """Close the pipes that a forked child has inherited, because they would keep the brokers running."""
    for broker in _running:
        broker._stdin.close()
        broker._lock = threading.Lock()
    _running.clear()


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_leave_brokers_to_parent)
