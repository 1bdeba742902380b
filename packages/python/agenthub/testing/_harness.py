"""Runs handlers through a broker, for one test."""

import asyncio
import contextlib
import contextvars
import math
import threading
import uuid
from collections.abc import Callable
from functools import cached_property, partial
from typing import Self, Unpack

from agenthub._app.app import App, HubOptions
from agenthub._base.arguments import checked_seconds, invalid
from agenthub._base.event_loops import running_loop
from agenthub._hub import Hub
from agenthub._tasks.fields import TaskFields
from agenthub._tasks.messages import TaskFailedError
from agenthub.testing._app_worker import AppWorker, background_loop
from agenthub.testing._driver import Driver
from agenthub.testing._obstacles import Obstacles, no_handler
from agenthub.testing._probe import Probe
from agenthub.testing._script import Answers, Inputs, Script, TaskKey
from agenthub.testing._task_run import TaskRun, step_runs

__tracebackhide__ = True

BROKER_FLAGS = (
    "--delivery-backoff-initial-ms=1ms",
    "--delivery-backoff-max-ms=1ms",
    "--session-grace-ms=0",
    # A debugger may pause a worker for a long time.
    "--session-heartbeat-ms=1m",
    "--session-timeout-ms=1h",
)
"""The flags for the broker of a `Harness`, with which a task waits neither for a back-off nor for a lost worker."""

DEFAULT_TIMEOUT_S = 60


class RunOptions(TaskFields, total=False):
    """The options of `Harness.run`."""

    answers: Answers
    inputs: Inputs
    crash_after: int | None
    check: bool
    timeout_s: float | None


class Harness:
    """Runs tasks in a new namespace of the broker at `address`, one at a time. Use it in a `with` block."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.namespace = f"test-{uuid.uuid4().hex}"
        self._connection = HubOptions(address=address, namespace=self.namespace, token="", tls=False, durability=None)
        self._closing = contextlib.ExitStack()
        self._running = threading.Lock()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._closing.close()

    @cached_property
    def _hub(self) -> Hub:
        # Not earlier, because fixtures and tests set variables first. While gRPC connects, its native threads read the
        # environment, and a concurrent change can crash the process.
        hub = Hub(**self._connection)
        self._closing.callback(hub.close, 0)
        return hub

    def run(
        self, app: App | Callable[..., object], mailbox: str, payload: object = None, **options: Unpack[RunOptions]
    ) -> TaskRun:
        """Publishes a task, runs all handlers of the app until the task has ended, and returns what has happened.

        A function in place of an app is the handler of `mailbox`. Sleeps, back-offs and `RetryLater` end at once.
        Handlers get the caller's context variables. `options` are the fields of the task, and these:

        - `answers`: a list with the answer to each question of the task and its sub-tasks, or a function that gets the
          question's `Content` and returns the answer. The value `AnswerTimeout` lets the question time out.
        - `inputs`: for each name that `receive` waits for, such a list.
        - `crash_after`: the worker crashes when this many steps of the task have ended, and a new worker continues.
        - `check`: unless it is False, a task that does not succeed raises TaskFailedError from the handler's exception.
        - `timeout_s`: how long the task may take. The default is 60, and None means no limit.

        Raises AssertionError if an answer or an input is missing, refused or unused, if a requested mailbox has no
        handler, if the task ends before its crash, and after the timeout.
        """
        if running_loop():
            raise RuntimeError("`run` would block the event loop: in an async test, await `run_async`")
        context = contextvars.copy_context()
        return self._run(app, mailbox, payload, background_loop(), context, lambda: False, **options)

    async def run_async(
        self, app: App | Callable[..., object], mailbox: str, payload: object = None, **options: Unpack[RunOptions]
    ) -> TaskRun:
        """Like `run`, for an async test. Async handlers run on the test's event loop."""
        loop, context, cancelled = asyncio.get_running_loop(), contextvars.copy_context(), threading.Event()
        running = loop.run_in_executor(
            None, partial(self._run, app, mailbox, payload, loop, context, cancelled.is_set, **options)
        )
        try:
            return await asyncio.shield(running)
        except asyncio.CancelledError:
            cancelled.set()
            # The handlers need this loop to end.
            await asyncio.gather(running, return_exceptions=True)
            raise

    def _run(
        self,
        handlers: App | Callable[..., object],
        mailbox: str,
        payload: object,
        loop: asyncio.AbstractEventLoop,
        context: contextvars.Context,
        is_cancelled: Callable[[], bool],
        /,
        *,
        answers: Answers = (),
        inputs: Inputs | None = None,
        crash_after: int | None = None,
        check: bool = True,
        timeout_s: float | None = DEFAULT_TIMEOUT_S,
        **fields: Unpack[TaskFields],
    ) -> TaskRun:
        if unknown := sorted(fields.keys() - RunOptions.__optional_keys__):
            raise TypeError(f"unknown option {unknown[0]}; the options are {', '.join(RunOptions.__annotations__)}")
        app = app_of(handlers, mailbox)
        script = Script(answers, {} if inputs is None else inputs)
        if crash_after is not None and (type(crash_after) is not int or crash_after < 1):
            raise invalid("crash_after", "the number of a step, from 1", crash_after)
        timeout_s = math.inf if timeout_s is None else checked_seconds(timeout_s, "timeout_s")
        if not self._running.acquire(blocking=False):
            raise RuntimeError("a test can have only one run at a time, because runs would take each other's tasks")
        try:
            stream = self._hub.stream(mailbox, payload, **fields)
            probe = Probe(TaskKey(mailbox, stream.id), script, crash_after, context)
            worker = AppWorker(app, self._connection, loop, probe)
            driver = Driver(self._hub, worker, probe, Obstacles(app, probe.root))
            events = driver.follow(stream, timeout_s, is_cancelled)
        finally:
            self._running.release()
        assert stream.result
        if check and stream.result.outcome != "succeeded":
            raise TaskFailedError(stream.result) from probe.error_of(probe.root)
        probe.check_crashed()
        script.check_used()
        steps, tree = self._hub.steps(*probe.root).result(), self._hub.task_tree(*probe.root).result()
        assert tree
        return TaskRun(
            result=stream.result,
            steps=step_runs(steps, probe.runs),
            questions=script.questions,
            output=stream.text(),
            cost=tree.tasks[0].total_cost,
            events=events,
        )


def app_of(handlers: App | Callable[..., object], mailbox: str) -> App:
    """Raises if the app can't run the task."""
    if not isinstance(handlers, App):
        app = App()
        app.handler(mailbox)(handlers)
        return app
    if mailbox not in handlers.handlers:
        raise AssertionError(no_handler(handlers, mailbox))
    if is_running(handlers):
        raise RuntimeError("the app is running already, and its workers would take the task: stop the app first")
    return handlers


def is_running(app: App) -> bool:
    try:
        return app.hub is not None
    except RuntimeError:
        return False
