"""Runs an app as the program of this process, until it is told to stop."""

import asyncio
import contextlib
import io
import logging
import os
import sys
import threading
from dataclasses import dataclass
from queue import SimpleQueue

import grpc

from agenthub._app.app import App, HubOptions
from agenthub._app.exits import FAILED, GRACEFUL, INVALID, NOT_AUTHORIZED, CommandError, StopSignals, exit_now
from agenthub._app.lifespan import wait_despite_cancellation
from agenthub._app.loading import Target, load_app
from agenthub._app.runner_hub import RunnerHub
from agenthub._base.errors import HubError
from agenthub._base.exits import EXITS
from agenthub._base.logs import log
from agenthub._base.threads import start_timer
from agenthub._workers.log_context import LogFilter

# How long the broker has to take the tasks back in an immediate stop, in milliseconds.
ABANDON_MS = 1000
# How long the lifespan, threads and asyncio tasks of the app may delay the exit after the hub closes, in milliseconds.
EXIT_MS = 5000
# The longest time for which an idle event loop overlooks a signal, in seconds.
WAKE_S = 0.5

EXIT_CODES = {
    grpc.StatusCode.INVALID_ARGUMENT: INVALID,
    grpc.StatusCode.PERMISSION_DENIED: NOT_AUTHORIZED,
    grpc.StatusCode.UNAUTHENTICATED: NOT_AUTHORIZED,
}


@dataclass(frozen=True)
class RunOptions:
    """The arguments of the command. They override those of the app."""

    target: Target
    hub: HubOptions
    grace_s: float | None
    log_level: str | None


class Runner:
    """Imports and connects an app. It owns the process: its signals, its logging and its exit."""

    def __init__(self, options: RunOptions) -> None:
        self._options = options
        self._stops: SimpleQueue[int] = SimpleQueue()
        self._signals = StopSignals(self.stop)
        # Guards the start, so that a stop either precedes the connection or closes it.
        self._lock = threading.Lock()
        self._started: tuple[RunnerHub, float] | None = None

    def run(self) -> None:
        """Returns when the app has stopped. Call it in the main thread. Raises CommandError."""
        if isinstance(sys.stdout, io.TextIOWrapper):
            # Otherwise what a handler prints would reach the log of a container only much later.
            sys.stdout.reconfigure(line_buffering=True)
        self._signals.install()
        # A thread, because a handler may block the event loop.
        threading.Thread(target=self._obey, daemon=True).start()
        app = load_app(self._options.target)
        # The module may have replaced the signal handlers, and may have configured logging.
        self._signals.install()
        configure_logging(self._options.log_level)
        with asyncio.Runner() as runner:
            keep_awake(runner.get_loop())
            run_despite_exits(runner.get_loop().create_task(self._serve(app)))

    def stop(self, code: int) -> None:
        """Stops with `GRACEFUL`, or at once with another exit code. Any thread and a signal handler may call it."""
        self._stops.put(code)

    async def _serve(self, app: App) -> None:
        async with app.resources():
            await self._work(app)

    async def _work(self, app: App) -> None:
        with self._lock:
            try:
                hub = RunnerHub(**(app.hub_options | self._options.hub))
            except ValueError as error:
                raise CommandError(str(error)) from None
            grace_s = app.grace_s if self._options.grace_s is None else self._options.grace_s
            self._started = hub, grace_s
            app.attach(hub)
        threading.Thread(target=hub.report_connections, args=[", ".join(app.handlers)], daemon=True).start()
        closed = asyncio.create_task(hub.wait_closed())
        try:
            await asyncio.shield(closed)
        except asyncio.CancelledError:
            log.error(
                "worker %d is stopping, because its lifespan has failed; running tasks have %g s", os.getpid(), grace_s
            )
            hub.close(grace_s)
            with contextlib.suppress(asyncio.CancelledError):
                await wait_despite_cancellation(closed)
            start_timer(EXIT_MS, give_up_waiting, FAILED)
            raise
        except Exception as error:  # noqa: BLE001 - a token function may raise anything.
            code = EXIT_CODES.get(error.code, FAILED) if isinstance(error, HubError) else FAILED
            start_timer(EXIT_MS, give_up_waiting, code)
            raise CommandError(str(error), code) from None
        with self._lock:
            start_timer(EXIT_MS, give_up_waiting, 0)

    def _obey(self) -> None:
        code = self._stops.get()
        with self._lock:
            if not self._started:
                exit_now(code)
            hub, grace_s = self._started
        if code == GRACEFUL:
            advice = "; a second signal requeues them at once" if self._signals.is_received else ""
            log.info("worker %d is stopping, and gives running tasks %g s%s", os.getpid(), grace_s, advice)
            threading.Thread(target=close_and_exit, args=[hub, grace_s], daemon=True).start()
        while code == GRACEFUL:
            code = self._stops.get()
        # The lock keeps the main thread from exiting first, with the code of a graceful stop.
        with self._lock:
            start_timer(ABANDON_MS, exit_now, code)
            hub.abandon()
            exit_now(code)


def keep_awake(loop: asyncio.AbstractEventLoop) -> None:
    """Python handles a signal only while the main thread runs, and a signal for another thread does not wake that."""
    loop.call_later(WAKE_S, keep_awake, loop)


def run_despite_exits(main: asyncio.Task[None]) -> None:
    """Resumes the loop after `sys.exit()` in an asyncio task of the app. Whoever awaits that task gets the exception."""
    loop = main.get_loop()
    while not main.done():
        try:
            loop.run_until_complete(main)
        except EXITS as error:
            # Logged later, because workers requeue their tasks while the loop does not run.
            loop.call_soon(log.warning, "an asyncio task of the app has raised %s; the worker continues", repr(error))
    main.result()


def close_and_exit(hub: RunnerHub, grace_s: float) -> None:
    hub.close(grace_s)
    # A handler may still block the event loop, on which the regular exit depends.
    start_timer(EXIT_MS, give_up_waiting, 0)


def give_up_waiting(code: int) -> None:
    log.warning("exiting, although a thread or an asyncio task of the app is still running")
    exit_now(code)


def configure_logging(level: str | None) -> None:
    """Logs to standard error, unless logging is configured already. `level` applies in either case."""
    handler = logging.StreamHandler()
    handler.addFilter(LogFilter(keep_replayed=level == "debug"))
    line = "%(asctime)s %(levelname)s %(name)s: %(message)s%(task_context)s"
    # An app may give this formatter to a handler of its own, which lacks the filter.
    handler.setFormatter(logging.Formatter(line, defaults={"task_context": ""}))
    logging.basicConfig(handlers=[handler], level=logging.INFO)
    if level:
        logging.getLogger().setLevel(level.upper())
