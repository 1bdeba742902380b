"""Runs an app in a child process, which a pipe stops, because Windows has no SIGTERM."""

import contextlib
import dataclasses
import multiprocessing
import os
import sys
import threading
import time
from collections.abc import Callable

from agenthub._app.app import HubOptions
from agenthub._app.dev.held_tasks import HeldTaskAdvice
from agenthub._app.exits import FAILED, CommandError
from agenthub._app.runner import Runner, RunOptions
from agenthub._base.logs import log
from agenthub._connection.settings import local_environment

# The exit code of a worker that would fail again with the same source. It is `EX_CONFIG`, which Windows lacks.
NEEDS_CHANGE = 78


class WorkerProcess:
    """A worker for the broker at `address`. It exits when this process has ended."""

    def __init__(self, options: RunOptions, address: str) -> None:
        # A fork would keep the modules of this process.
        context = multiprocessing.get_context("spawn")
        receiver, self._sender = context.Pipe(duplex=False)
        self._process = context.Process(target=work, args=[options, address, receiver.recv])
        with receiver:
            self._process.start()
        self.pid = self._process.pid
        self.started_at = time.monotonic()

    @property
    def exit_code(self) -> int | None:
        """None while the process runs. The code is the negative number of a signal that has ended the process."""
        return self._process.exitcode

    def stop(self, code: int) -> None:
        """Like `Runner.stop`. It does not wait."""
        with contextlib.suppress(OSError):
            self._sender.send(code)

    def wait(self, timeout_s: float) -> None:
        self._process.join(timeout_s)

    def kill(self) -> None:
        self._process.kill()
        self._process.join()


def work(options: RunOptions, address: str, receive: Callable[[], int]) -> None:
    """The main function of the child process."""
    # `multiprocessing` has replaced the standard input, which `breakpoint()` needs.
    with contextlib.suppress(OSError):
        sys.stdin = open(0, closefd=False)  # noqa: SIM115 - it stays open.
    # Also a `Hub()` that the app creates itself must reach this broker, and no other one.
    os.environ.update(local_environment(address))
    log.addFilter(HeldTaskAdvice(address))
    local = HubOptions(address=address, token="", tls=False, durability=None)
    runner = Runner(dataclasses.replace(options, hub=options.hub | local))
    threading.Thread(target=pass_on_stops, args=[receive, runner], daemon=True).start()
    try:
        runner.run()
    except CommandError as error:
        error.report()
        sys.exit(NEEDS_CHANGE)
    except Exception:
        log.exception("the worker has failed")
        sys.exit(NEEDS_CHANGE)


def pass_on_stops(receive: Callable[[], int], runner: Runner) -> None:
    with contextlib.suppress(EOFError, OSError):
        while True:
            runner.stop(receive())
    # The parent was killed, and its broker stops too, so running tasks could not be completed.
    runner.stop(FAILED)
