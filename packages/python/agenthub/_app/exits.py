"""How the `run` command ends."""

import contextlib
import os
import signal
import sys
from collections.abc import Callable
from typing import NoReturn

# The exit codes, beside 0 and the 2 of a usage error.
FAILED = 1
# A shell reports a process that a signal has ended with this number plus that of the signal.
SIGNALLED = 128


class CommandError(Exception):
    """A failure whose message is enough, so that no traceback is printed."""


def on_stop_signal(call: Callable[[int], object]) -> None:
    """Passes the number of each SIGINT and SIGTERM, and of each Ctrl-Break on Windows, to `call`.

    The call interrupts the main thread, so it must take no lock. `SimpleQueue.put` is safe.
    """
    for name in "SIGINT", "SIGTERM", "SIGBREAK":
        if hasattr(signal, name):
            signal.signal(getattr(signal, name), lambda number, _: call(number))


def exit_now(code: int) -> NoReturn:
    """Ends the process from any thread, without waiting for other threads."""
    for stream in sys.stdout, sys.stderr:
        with contextlib.suppress(OSError, ValueError):
            stream.flush()
    os._exit(code)
