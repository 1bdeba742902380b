"""Runs handlers through a broker, for one test."""

import asyncio
import contextlib
import contextvars
import inspect
import math
import threading
import uuid
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cached_property, partial
from typing import NamedTuple, Self, TypeVar, Unpack, overload

from agenthub._app.app import App, HubOptions
from agenthub._base.arguments import checked_seconds, invalid
from agenthub._base.event_loops import running_loop
from agenthub._hub import Hub
from agenthub._queries.stream import Stream
from agenthub._tasks.contracts import Contract, In, Out, Target, mailbox_of, validator_of
from agenthub._tasks.events import StreamEvent
from agenthub._tasks.fields import TaskFields
from agenthub._tasks.messages import TaskFailedError
from agenthub.testing._app_worker import AppWorker, Code, background_loop
from agenthub.testing._change_check import Change, Finding, describe_findings
from agenthub.testing._driver import Driver
from agenthub.testing._obstacles import Obstacles, no_handler
from agenthub.testing._probe import Probe
from agenthub.testing._replay_check import Trial, compare_with_crashes, items_of
from agenthub.testing._script import Answers, Inputs, Script, TaskKey
from agenthub.testing._shared_mailboxes import warn_of_other_workers
from agenthub.testing._task_run import TaskRun, TypedTaskRun, step_runs
from agenthub.testing._timeline import Point, Timeline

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

T = TypeVar("T")
Handlers = App | Callable[..., object]


class TrialOptions(TaskFields, total=False):
    answers: Answers
    inputs: Inputs
    timeout_s: float | None


class RunOptions(TrialOptions, total=False):
    """The options of `Harness.run`."""

    crash_after: int | None
    check_replay: bool | Callable[[], object]
    read_state: Callable[[], object] | None
    check: bool


class ChangeOptions(TrialOptions, total=False):
    """The options of `Harness.check_change`."""

    reset: Callable[[], object] | None
    return_findings: bool
    check: bool


class Caller(NamedTuple):
    """What the handlers get from the test."""

    loop: asyncio.AbstractEventLoop
    context: contextvars.Context
    is_cancelled: Callable[[], bool]


class Harness:
    """Runs tasks in a new namespace of the broker at `address`, one at a time. Use it in a `with` block."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.namespace = f"test-{uuid.uuid4().hex}"
        self._connection = HubOptions(address=address, namespace=self.namespace, token="", tls=False, durability=None)
        self._closing = contextlib.ExitStack()
        self._running = threading.Lock()
        self._own_agents: set[str] = set()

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

    @overload
    def run(self, app: Handlers, mailbox: str, payload: object = None, **options: Unpack[RunOptions]) -> TaskRun: ...

    @overload
    def run(
        self, app: Handlers, mailbox: Contract[In, Out], payload: In, **options: Unpack[RunOptions]
    ) -> TypedTaskRun[Out]: ...

    def run(self, app: Handlers, mailbox: Target, payload: object = None, **options: Unpack[RunOptions]) -> TaskRun:
        """Publishes a task, runs all handlers of the app until the task has ended, and returns what has happened.

        A function in place of an app is the handler of `mailbox`. Sleeps, back-offs and `RetryLater` end at once.
        Handlers get the caller's context variables. `options` are the fields of the task, and these:

        - `answers`: a list with the answer to each question of the task and its sub-tasks, or a function that gets the
          question's `Content` and returns the answer. The value `AnswerTimeout` leaves the question unanswered.
        - `inputs`: for each name that `receive` waits for, such a list.
        - `crash_after`: the worker crashes when this many steps of the task have ended, and a new worker continues.
        - `check_replay`: after the undisturbed run, runs a new task for each step and request, with a crash after it. Fails on
          the replay warning `late`, or if steps, questions, sub-tasks or the result differ.
          A function in place of True is called before each run, to reset your fakes.
        - `read_state`: a function that returns plain values, such as a table's rows. `check_replay` calls it after each
          task, and compares the items in any order. It then also runs a task that its waits don't suspend.
        - `check`: unless it is False, a task that does not succeed raises TaskFailedError from the handler's exception.
        - `timeout_s`: how long the task may take. The default is 60, and None means no limit.

        Raises AssertionError if an answer or an input is missing, refused or unused, if a requested mailbox has no
        handler, if a task is held, if the task ends before its crash, if `check_replay` fails, and after the timeout.
        """
        return self._run(app, mailbox, payload, sync_caller("run"), **options)

    @overload
    async def run_async(
        self, app: Handlers, mailbox: str, payload: object = None, **options: Unpack[RunOptions]
    ) -> TaskRun: ...

    @overload
    async def run_async(
        self, app: Handlers, mailbox: Contract[In, Out], payload: In, **options: Unpack[RunOptions]
    ) -> TypedTaskRun[Out]: ...

    async def run_async(
        self, app: Handlers, mailbox: Target, payload: object = None, **options: Unpack[RunOptions]
    ) -> TaskRun:
        """Like `run`, for an async test. Async handlers run on the test's event loop."""
        return await in_thread(lambda caller: self._run(app, mailbox, payload, caller, **options))

    @overload
    def check_change(
        self,
        old_app: Handlers,
        new_app: Handlers,
        mailbox: str,
        payload: object = None,
        **options: Unpack[ChangeOptions],
    ) -> list[Finding]: ...

    @overload
    def check_change(
        self,
        old_app: Handlers,
        new_app: Handlers,
        mailbox: Contract[In, Out],
        payload: In,
        **options: Unpack[ChangeOptions],
    ) -> list[Finding]: ...

    def check_change(
        self,
        old_app: Handlers,
        new_app: Handlers,
        mailbox: Target,
        payload: object = None,
        **options: Unpack[ChangeOptions],
    ) -> list[Finding]:
        """Checks that the new app can continue a task of the old one.

        Runs the task undisturbed with each app. Then runs it once for each step, suspension and requested sub-task, with
        a switch from the old to the new app at that point. `options` are those of `run`, without `crash_after`,
        `check_replay` and `read_state`, and these:

        - `reset`: a function that is called before each task, to reset your fakes.
        - `return_findings`: with True, findings are returned instead of raised.

        Raises AssertionError that lists the findings, or says why an undisturbed run has failed.
        """
        return self._check_change(old_app, new_app, mailbox, payload, sync_caller("check_change"), **options)

    @overload
    async def check_change_async(
        self,
        old_app: Handlers,
        new_app: Handlers,
        mailbox: str,
        payload: object = None,
        **options: Unpack[ChangeOptions],
    ) -> list[Finding]: ...

    @overload
    async def check_change_async(
        self,
        old_app: Handlers,
        new_app: Handlers,
        mailbox: Contract[In, Out],
        payload: In,
        **options: Unpack[ChangeOptions],
    ) -> list[Finding]: ...

    async def check_change_async(
        self,
        old_app: Handlers,
        new_app: Handlers,
        mailbox: Target,
        payload: object = None,
        **options: Unpack[ChangeOptions],
    ) -> list[Finding]:
        """Like `check_change`, for an async test. Async handlers run on the test's event loop."""
        return await in_thread(lambda caller: self._check_change(old_app, new_app, mailbox, payload, caller, **options))

    def _run(
        self,
        handlers: Handlers,
        mailbox: Target,
        payload: object,
        caller: Caller,
        /,
        *,
        crash_after: int | None = None,
        check_replay: bool | Callable[[], object] = False,
        read_state: Callable[[], object] | None = None,
        check: bool = True,
        **options: Unpack[TrialOptions],
    ) -> TaskRun:
        check_names(options, RunOptions)
        app = app_of(handlers, mailbox)
        if crash_after is not None and (type(crash_after) is not int or crash_after < 1):
            raise invalid("crash_after", "the number of a step, from 1", crash_after)
        if check_replay and crash_after:
            raise invalid("crash_after", "None with check_replay, which crashes after each step", crash_after)
        if inspect.iscoroutinefunction(check_replay):
            raise invalid("check_replay", "a bool, or a function that is not async", check_replay)
        if read_state is not None and (not callable(read_state) or inspect.iscoroutinefunction(read_state)):
            raise invalid("read_state", "a function that is not async", read_state)
        if read_state and not check_replay:
            raise invalid("read_state", "None without check_replay", read_state)
        reset = check_replay if callable(check_replay) else None
        with self._trials(mailbox, payload, caller, reset, read_state, **options) as run_once:
            run_app = partial(run_once, Code(app, app))
            first = check_outcome(run_app(Timeline(Point("step", crash_after) if crash_after else None)), check)
            first.probe.check_crashed()
            first.probe.check_script_used()
            if check_replay:
                compare_with_crashes(first, run_app)
            validate = validator_of(mailbox)
            return replace(first.run, result=validate(first.run.result)) if validate else first.run

    def _check_change(
        self,
        old_handlers: Handlers,
        new_handlers: Handlers,
        mailbox: Target,
        payload: object,
        caller: Caller,
        /,
        *,
        reset: Callable[[], object] | None = None,
        return_findings: bool = False,
        check: bool = True,
        **options: Unpack[TrialOptions],
    ) -> list[Finding]:
        check_names(options, ChangeOptions)
        old_app, new_app = app_of(old_handlers, mailbox), app_of(new_handlers, mailbox)
        if reset is not None and (not callable(reset) or inspect.iscoroutinefunction(reset)):
            raise invalid("reset", "a function that is not async", reset)
        with self._trials(mailbox, payload, caller, reset, None, **options) as run_once:

            def undisturbed(which: str, code: Code) -> Trial:
                try:
                    return check_outcome(run_once(code, Timeline()), check)
                except (AssertionError, TaskFailedError) as error:
                    raise AssertionError(f"with the {which} code: {error}") from error

            old = undisturbed("old", Code(old_app, old_app))
            # With the old version, the new code takes the same branches as after a switch.
            run_new = partial(undisturbed, "new", Code(new_app, new_app, old.probe.timeline.version))
            new = run_new()
            try:
                old.probe.check_script_used()
            except AssertionError:
                new.probe.check_script_used()
            findings = list(Change(old, new, run_new, partial(run_once, Code(old_app, new_app))).findings())
        if findings and not return_findings:
            raise AssertionError(describe_findings(findings))
        return findings

    @contextlib.contextmanager
    def _trials(
        self,
        mailbox: Target,
        payload: object,
        caller: Caller,
        reset: Callable[[], object] | None,
        read_state: Callable[[], object] | None,
        /,
        *,
        answers: Answers = (),
        inputs: Inputs | None = None,
        timeout_s: float | None = DEFAULT_TIMEOUT_S,
        **fields: Unpack[TaskFields],
    ) -> Iterator[Callable[[Code, Timeline], Trial]]:
        """Reserves the namespace, and yields a function that runs a new task."""
        limit_s = math.inf if timeout_s is None else checked_seconds(timeout_s, "timeout_s")
        probes: list[Probe] = []

        def run_once(code: Code, timeline: Timeline) -> Trial:
            script = Script(answers, {} if inputs is None else inputs)
            if reset:
                reset()
            own_fields = fields_of_rerun(fields, timeline.crash_at) if probes else fields
            stream = self._hub.stream(mailbox_of(mailbox), payload, **own_fields)
            leftovers = {task for earlier in probes for task in earlier.waits}
            probe = Probe(TaskKey(stream.mailbox, stream.id), script, timeline, caller.context, leftovers)
            probes.append(probe)
            worker = AppWorker(code, self._connection, caller.loop, probe)
            driver = Driver(self._hub, worker, probe, Obstacles(code.first, probe.root))
            try:
                events = driver.follow(stream, limit_s, caller.is_cancelled)
            finally:
                self._own_agents |= probe.agents
            # After the run, because a worker that the test has just started may still have been connecting before it.
            if len(probes) == 1:
                warn_of_other_workers(self._hub, code.first, self._own_agents)
            return self._trial_of(stream, probe, events, items_of(read_state()) if read_state else None)

        if not self._running.acquire(blocking=False):
            raise RuntimeError("a test can have only one run at a time, because runs would take each other's tasks")
        try:
            yield run_once
        finally:
            self._running.release()

    def _trial_of(self, stream: Stream, probe: Probe, events: list[StreamEvent], state: list[str] | None) -> Trial:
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
            changed_results=list(probe.timeline.result_changes),
        )
        return Trial(run, tree, probe, state)


def sync_caller(method: str) -> Caller:
    if running_loop():
        raise RuntimeError(f"`{method}` would block the event loop: in an async test, await `{method}_async`")
    return Caller(background_loop(), contextvars.copy_context(), lambda: False)


async def in_thread(work: Callable[[Caller], T]) -> T:
    loop, cancelled = asyncio.get_running_loop(), threading.Event()
    running = loop.run_in_executor(None, work, Caller(loop, contextvars.copy_context(), cancelled.is_set))
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        cancelled.set()
        # The handlers need this loop to end.
        await asyncio.gather(running, return_exceptions=True)
        raise


def check_names(options: TrialOptions, known: type) -> None:
    if unknown := sorted(options.keys() - known.__annotations__.keys()):
        raise TypeError(f"unknown option {unknown[0]}; the options are {', '.join(known.__annotations__)}")


def check_outcome(trial: Trial, check: bool) -> Trial:
    if check and trial.run.result.outcome != "succeeded":
        raise TaskFailedError(trial.run.result) from trial.probe.error_of(trial.probe.root)
    return trial


def fields_of_rerun(fields: TaskFields, crash_at: Point | None) -> TaskFields:
    """A repeated id would be a duplicate, and a crash uses an attempt."""
    changed = fields.copy()
    if task_id := fields.get("id"):
        changed["id"] = f"{task_id}r{uuid.uuid4().hex[:8]}"
    if crash_at and (attempts := fields.get("max_attempts")):
        changed["max_attempts"] = attempts + 1
    return changed


def app_of(handlers: Handlers, mailbox: Target) -> App:
    """Raises if the app can't run the task."""
    if not isinstance(handlers, App):
        app = App()
        app.handler(mailbox)(handlers)
        return app
    if (name := mailbox_of(mailbox)) not in handlers.handlers:
        raise AssertionError(no_handler(handlers, name))
    if is_running(handlers):
        raise RuntimeError("the app is running already, and its workers would take the task: stop the app first")
    return handlers


def is_running(app: App) -> bool:
    try:
        return app.hub is not None
    except RuntimeError:
        return False
