"""Runs a broker in a child process."""

import json
import os
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Self

from agenthub._base.logs import log, printable
from agenthub._base.threads import Threads
from agenthub._local.command import BrokerStartError, find_command

LOOPBACK = "127.0.0.1"
START_TIMEOUT_S = 120
STOP_TIMEOUT_S = 30
# How many of the broker's last lines an error quotes.
QUOTED_LINES = 20


class LocalBroker:
    """A broker on loopback that runs during a `with` block. It also stops if this process is killed.

    With `data_dir`, the broker stores its tasks there; otherwise it keeps them in memory. A port of 0 is any free
    port. `flags` are further flags of `agenthub serve`. `AGENTHUB_*` variables don't reach the broker, because they
    describe another one. The broker's warnings go to the logger `agenthub`.

    Entering raises `BrokerStartError`, with the broker's own message, if the broker can't start.
    """

    address: str
    """The `host:port` that clients connect to."""
    url: str
    """The base URL of the console and the HTTP API, without a final slash."""

    def __init__(
        self, data_dir: Path | None = None, *, port: int = 0, http_port: int = 0, flags: Sequence[str] = ()
    ) -> None:
        storage = ["--data-log", "memory"] if data_dir is None else ["--data-log", "file", "--data-dir", str(data_dir)]
        self._arguments = [
            *("serve", *storage, "--port", str(port), "--http-port", str(http_port)),
            *("--log-level", "warn", "--stop-deadline-ms", "0"),
            *flags,
            # The last occurrence of a flag wins.
            *("--grpc-host", LOOPBACK, "--http-host", LOOPBACK, "--http-private-host", LOOPBACK),
            *("--output", "json", "--until-stdin-closes"),
        ]
        self._last_lines: deque[str] = deque(maxlen=QUOTED_LINES)

    def __enter__(self) -> Self:
        self._process = spawn([*find_command(os.environ), *self._arguments])
        self._log_reader = threading.Thread(target=self._read_log, args=[self._process.stderr], daemon=True)
        self._log_reader.start()
        try:
            self.address, self.url = self._await_addresses()
        except BaseException:
            self._stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._stop()

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    def _await_addresses(self) -> tuple[str, str]:
        try:
            addresses = Threads().submit(lambda: read_addresses(self._process.stdout)).result(START_TIMEOUT_S)
        except TimeoutError:
            raise self._start_error(f"has not started within {START_TIMEOUT_S} s") from None
        if addresses is None:
            self._log_reader.join(STOP_TIMEOUT_S)
            raise self._start_error(f"has exited with code {self._process.wait(STOP_TIMEOUT_S)}")
        return addresses

    def _start_error(self, what: str) -> BrokerStartError:
        return BrokerStartError("\n".join([f"the broker {what}", *map(printable, list(self._last_lines))]))

    def _read_log(self, stderr: IO[str]) -> None:
        with stderr:
            for line in stderr:
                message = message_in(line.rstrip())
                self._last_lines.append(message)
                # Until the broker is ready, its lines belong to the error of a failed start.
                if hasattr(self, "address"):
                    log.warning("broker: %s", message)

    def _stop(self) -> None:
        process = self._process
        assert process.stdin
        process.stdin.close()
        if sys.platform != "win32":
            # A forked copy of this process may keep the pipe open. On Windows, `terminate` would not be graceful.
            process.terminate()
        try:
            process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def spawn(command: list[str]) -> subprocess.Popen[str]:
    """Starts the broker in its own process group, so that Ctrl-C does not stop it before its workers."""
    if sys.platform == "win32":
        creation_flags = subprocess.CREATE_NEW_PROCESS_GROUP
    else:
        creation_flags = 0
    try:
        return subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
            env={name: value for name, value in os.environ.items() if not name.startswith("AGENTHUB_")},
            start_new_session=True,
            creationflags=creation_flags,
        )
    except OSError as error:
        raise BrokerStartError(f"can't run the broker {command[0]!r}: {error}") from error


def read_addresses(stdout: IO[str] | None) -> tuple[str, str] | None:
    """The gRPC address and the URL in the broker's ready event, or None if the broker exits first."""
    assert stdout
    with stdout:
        for line in stdout:
            # A wrapper script may print other lines.
            with suppress(ValueError, LookupError, TypeError):
                ready = json.loads(line)
                return ready["grpc"], f"http://{ready['http']}"
    return None


def message_in(line: str) -> str:
    """The message of an error that the command has printed as JSON. Other lines stay as they are."""
    try:
        return str(json.loads(line)["error"]["message"])
    except (ValueError, LookupError, TypeError):
        return line
