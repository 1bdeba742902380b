"""Runs an app as the program of this process, until it is told to stop."""

import asyncio
import logging
import os
import threading
from dataclasses import dataclass
from queue import SimpleQueue

from agenthub._app.app import App, HubOptions
from agenthub._app.exits import FAILED, SIGNALLED, CommandError, exit_now, on_stop_signal
from agenthub._app.loading import Target, load_app
from agenthub._base.logs import log
from agenthub._base.threads import start_timer
from agenthub._hub import Hub

# How long the broker has to take the tasks back after a second signal, in milliseconds.
ABANDON_MS = 1000
# How long the threads and asyncio tasks of the app may delay the exit after the hub has closed, in milliseconds.
EXIT_MS = 5000


@dataclass(frozen=True)
class RunOptions:
    """The arguments of the command. They override those of the app."""

    target: Target
    hub: HubOptions
    grace_s: float | None
    log_level: str


class RunnerHub(Hub):
    """A hub, with the members that only the runner uses."""

    def report_connections(self, mailboxes: str) -> None:
        """Logs each connection until the session has ended. The session itself logs why a connection fails."""
        link, reported = self._link, 0
        while True:
            with link.lock:
                link.lock.wait_for(lambda: link.terminated.is_set() or (link.welcomed and link.incarnation > reported))  # noqa: B023
                reported, address = link.incarnation, link.route.address
            if link.terminated.is_set():
                return
            log.info("connected to %s; process %d works on %s", address, os.getpid(), mailboxes)

    def abandon(self) -> None:
        """Requeues all tasks without using an attempt, and closes the hub without waiting for the handlers."""
        with self._session.lock:
            self._session.abort(list(self._session.held))
        self.close(0)

    async def ended(self) -> None:
        """Returns when the session has ended. Raises CommandError if an error has ended it."""
        try:
            await self.wait_closed()
        except Exception as error:
            raise CommandError(str(error)) from error


class Runner:
    """Connects an app, and stops it gracefully after the first signal, and at once after the second."""

    def __init__(self, options: RunOptions) -> None:
        self._options = options
        self._signals: SimpleQueue[int] = SimpleQueue()

    def run(self) -> None:
        """Returns when the app has stopped. Call it in the main thread. Raises CommandError."""
        app = load_app(self._options.target)
        # After the import, so that the configuration of the app's own module takes precedence.
        configure_logging(self._options.log_level)
        asyncio.run(self._serve(app))

    async def _serve(self, app: App) -> None:
        try:
            hub = RunnerHub(**(app.hub_options | self._options.hub))
        except ValueError as error:
            raise CommandError(str(error)) from error
        grace_s = app.grace_s if self._options.grace_s is None else self._options.grace_s
        # Until here, a signal ends the process, which has no tasks yet.
        on_stop_signal(self._signals.put)
        app.attach(hub)
        # In threads, because a handler may block the event loop.
        threading.Thread(target=self._obey_signals, args=[hub, grace_s], daemon=True).start()
        threading.Thread(target=hub.report_connections, args=[", ".join(app.handlers)], daemon=True).start()
        code = FAILED
        try:
            await hub.ended()
            code = 0
        finally:
            start_timer(EXIT_MS, give_up_waiting, code)

    def _obey_signals(self, hub: RunnerHub, grace_s: float) -> None:
        self._signals.get()
        log.info("stopping; running tasks have %g s to finish, and a second signal requeues them at once", grace_s)
        threading.Thread(target=hub.close, args=[grace_s], daemon=True).start()
        code = SIGNALLED + self._signals.get()
        start_timer(ABANDON_MS, exit_now, code)
        hub.abandon()
        exit_now(code)


def configure_logging(level: str) -> None:
    """Logs to standard error. Other libraries log only warnings, because some log each HTTP request as information."""
    logging.basicConfig(format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    log.setLevel(level.upper())


def give_up_waiting(code: int) -> None:
    log.warning("exiting, although a thread or an asyncio task of the app is still running")
    exit_now(code)
