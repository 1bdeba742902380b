"""How the `run` command ends."""

import contextlib
import os
import signal
import sys
from collections.abc import Callable
from typing import NoReturn

from agenthub._base.logs import printable

# The exit codes are those of the other `agenthub` commands.
FAILED = 1
INVALID = 2
NOT_AUTHORIZED = 6
# A shell reports a process that a signal has ended with this number plus that of the signal.
SIGNALLED = 128

# A request to stop is an exit code. This one lets running tasks finish, and any other one does not wait for them.
GRACEFUL = 0


class CommandError(Exception):
    """A failure whose message is enough, so that no traceback is printed."""

    def __init__(self, message: str, code: int = INVALID) -> None:
        super().__init__(message)
        self.code = code

    def report(self) -> None:
        print(f"error: {printable(str(self))}", file=sys.stderr, flush=True)


class StopSignals:
    """Turns the first signal into a graceful stop, and each later one into an immediate stop.

    `stop` interrupts the main thread, so it must take no lock. `SimpleQueue.put` is safe.
    """

    def __init__(self, stop: Callable[[int], object]) -> None:
        self._stop = stop
        self._process = os.getpid()
        self.is_received = False

    def install(self) -> None:
        """Handles SIGINT, SIGTERM, and Ctrl-Break on Windows."""
        for name in "SIGINT", "SIGTERM", "SIGBREAK":
            if hasattr(signal, name):
                signal.signal(getattr(signal, name), self._handle)

    def _handle(self, number: int, _frame: object) -> None:
        if os.getpid() != self._process:
            # A fork has inherited the handler, and must still end, as in `multiprocessing.Pool.terminate`.
            os._exit(SIGNALLED + number)
        is_repeated, self.is_received = self.is_received, True
        self._stop(SIGNALLED + number if is_repeated else GRACEFUL)


def exit_now(code: int) -> NoReturn:
    """Ends the process from any thread, without waiting for other threads."""
    for stream in sys.stdout, sys.stderr:
        with contextlib.suppress(OSError, ValueError):
            stream.flush()
    os._exit(code)
