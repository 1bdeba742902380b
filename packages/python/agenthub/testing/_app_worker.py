"""Runs an app during a test, and restarts it after a crash."""

import asyncio
import contextlib
import functools
import threading
from concurrent.futures import Future, wait
from typing import NamedTuple

from agenthub._app.app import App, HubOptions
from agenthub._app.lifespan import wait_despite_cancellation
from agenthub._workers.worker import Worker
from agenthub.testing._probe import Probe
from agenthub.testing._probed_hub import ProbedHub

__tracebackhide__ = True

# How long an event loop may take to start the handlers, or to open or close their resources, in seconds.
ATTACH_S = 30


class Code(NamedTuple):
    """The handlers of one run."""

    first: App
    after_crash: App
    version: int | None = None
    """Replaces the version of the root's handler."""


class Resources:
    """Keeps the lifespan of an app open in one asyncio task, because AnyIO's scopes must end where they began."""

    def __init__(self, app: App, loop: asyncio.AbstractEventLoop) -> None:
        self._opened: Future[None] = Future()
        self._closing: Future[None] = Future()
        self._task = asyncio.run_coroutine_threadsafe(self._keep_open(app), loop)
        self._wait("opened", self._opened, self._task)

    def close(self) -> None:
        self._closing.set_result(None)
        self._wait("closed", self._task)

    async def _keep_open(self, app: App) -> None:
        async with app.resources():
            self._opened.set_result(None)
            await wait_despite_cancellation(asyncio.wrap_future(self._closing))

    def _wait(self, goal: str, *futures: Future[None]) -> None:
        if not wait(futures, ATTACH_S, "FIRST_COMPLETED").done:
            self._task.cancel()
            raise AssertionError(f"the lifespan of the app has not {goal} within {ATTACH_S} s")
        if self._task.done():
            self._task.result()


class AppWorker:
    """Call its methods in a thread other than that of `loop`, on which the async handlers run."""

    def __init__(self, code: Code, connection: HubOptions, loop: asyncio.AbstractEventLoop, probe: Probe) -> None:
        self.app = code.first
        self._code = code
        self._connection = connection
        self._loop = loop
        self._probe = probe
        self._hub: ProbedHub | None = None
        self._workers: list[Worker] = []
        self._resources: Resources | None = None

    def keep_running(self) -> None:
        """Starts the worker, or replaces one that has crashed. Raises a refusal that has ended the worker."""
        if self._hub and self._hub.has_crashed:
            self.stop()
            self.app = self._code.after_crash
        if not self._hub:
            self._start()
        elif self._hub.error:
            raise self._hub.error

    def stop(self) -> None:
        """Aborts the handlers, and waits a few seconds for their end, so that they don't overlap with later ones."""
        for worker in self._workers:
            worker.close(0)
        if self._hub:
            self._hub.close(0)
            self.app.detach()
        resources, self._hub, self._workers, self._resources = self._resources, None, [], None
        if resources:
            resources.close()

    def _start(self) -> None:
        # Without a lifespan, a handler that still blocks the loop must not delay the end of the test.
        if self.app._lifespan:  # noqa: SLF001
            self._resources = Resources(self.app, self._loop)
        hub = self._hub = ProbedHub(self._probe, self._code.version, **(self.app.hub_options | self._connection))

        async def attach() -> list[Worker]:
            return self.app.attach(hub)

        attached = asyncio.run_coroutine_threadsafe(attach(), self._loop)
        try:
            self._workers = attached.result(ATTACH_S)
        except TimeoutError:
            attached.cancel()
            raise AssertionError("the event loop is blocked, perhaps by an async handler of an earlier test") from None


@functools.cache
def background_loop() -> asyncio.AbstractEventLoop:
    """The loop for the handlers of sync tests. All tests share it, because a module's async clients belong to one loop."""
    loop = asyncio.new_event_loop()

    def run() -> None:
        while True:
            # These exceptions of a handler also end `run_forever`.
            with contextlib.suppress(SystemExit, KeyboardInterrupt):
                loop.run_forever()

    threading.Thread(target=run, name="agenthub-testing", daemon=True).start()
    return loop
