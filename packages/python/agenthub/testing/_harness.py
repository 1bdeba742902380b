"""Runs handlers through a broker, for one test."""

import asyncio
import contextlib
import contextvars
import inspect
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
from agenthub._queries.stream import Stream
from agenthub._tasks.events import StreamEvent
from agenthub._tasks.fields import TaskFields
from agenthub._tasks.messages import TaskFailedError
from agenthub.testing._app_worker import AppWorker, background_loop
from agenthub.testing._driver import Driver
from agenthub.testing._obstacles import Obstacles, no_handler
from agenthub.testing._probe import Probe
from agenthub.testing._replay_check import Trial, compare_with_crashes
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
    check_replay: bool | Callable[[], object]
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
          question's `Content` and returns the answer. The value `AnswerTimeout` leaves the question unanswered.
        - `inputs`: for each name that `receive` waits for, such a list.
        - `crash_after`: the worker crashes when this many steps of the task have ended, and a new worker continues.
        - `check_replay`: after the undisturbed run, runs a new task for each step, with a crash after that step. Fails on
          a replay warning, or if steps, questions, sub-tasks or the result differ. A function in place of True is called
          before each run, to reset your fakes.
        - `check`: unless it is False, a task that does not succeed raises TaskFailedError from the handler's exception.
        - `timeout_s`: how long the task may take. The default is 60, and None means no limit.

        Raises AssertionError if an answer or an input is missing, refused or unused, if a requested mailbox has no
        handler, if the task ends before its crash, if `check_replay` fails, and after the timeout.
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
        check_replay: bool | Callable[[], object] = False,
        check: bool = True,
        timeout_s: float | None = DEFAULT_TIMEOUT_S,
        **fields: Unpack[TaskFields],
    ) -> TaskRun:
        if unknown := sorted(fields.keys() - RunOptions.__optional_keys__):
            raise TypeError(f"unknown option {unknown[0]}; the options are {', '.join(RunOptions.__annotations__)}")
        app = app_of(handlers, mailbox)
        if crash_after is not None and (type(crash_after) is not int or crash_after < 1):
            raise invalid("crash_after", "the number of a step, from 1", crash_after)
        if check_replay and crash_after:
            raise invalid("crash_after", "None with check_replay, which crashes after each step", crash_after)
        if inspect.iscoroutinefunction(check_replay):
            raise invalid("check_replay", "a bool, or a function that is not async", check_replay)
        limit_s = math.inf if timeout_s is None else checked_seconds(timeout_s, "timeout_s")

        def run_once(crash_after: int | None, fields: TaskFields) -> Trial:
            script = Script(answers, {} if inputs is None else inputs)
            if callable(check_replay):
                check_replay()
            stream = self._hub.stream(mailbox, payload, **fields)
            probe = Probe(TaskKey(mailbox, stream.id), script, crash_after, context)
            worker = AppWorker(app, self._connection, loop, probe)
            driver = Driver(self._hub, worker, probe, Obstacles(app, probe.root))
            return self._trial_of(stream, probe, driver.follow(stream, limit_s, is_cancelled))

        if not self._running.acquire(blocking=False):
            raise RuntimeError("a test can have only one run at a time, because runs would take each other's tasks")
        try:
            first = run_once(crash_after, fields)
            if check and first.run.result.outcome != "succeeded":
                raise TaskFailedError(first.run.result) from first.probe.error_of(first.probe.root)
            first.probe.check_crashed()
            first.probe.check_script_used()
            if check_replay:
                compare_with_crashes(first, lambda number: run_once(number, fields_of_rerun(fields, number)))
            return first.run
        finally:
            self._running.release()

    def _trial_of(self, stream: Stream, probe: Probe, events: list[StreamEvent]) -> Trial:
        steps, tree = self._hub.steps(*probe.root).result(), self._hub.task_tree(*probe.root).result()
        assert stream.result and tree
        run = TaskRun(
            result=stream.result,
            steps=step_runs(steps, probe.runs),
            questions=probe.script.questions,
            answerers=probe.script.answerers,
            output=stream.text(),
            cost=tree.tasks[0].total_cost,
            events=events,
        )
        return Trial(run, tree, probe)


def fields_of_rerun(fields: TaskFields, crash_after: int | None) -> TaskFields:
    """A repeated id would be a duplicate, and a crash uses an attempt."""
    changed = fields.copy()
    if task_id := fields.get("id"):
        changed["id"] = f"{task_id}r{uuid.uuid4().hex[:8]}"
    if crash_after and (attempts := fields.get("max_attempts")):
        changed["max_attempts"] = attempts + 1
    return changed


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
