"""Collects what the handlers of one run do, and decides when their worker crashes."""

import contextlib
import contextvars
import threading
import time
import uuid
from collections import Counter
from collections.abc import Collection, Iterator

from agenthub._tasks.content import Content
from agenthub._tasks.failures import chain_of
from agenthub._tasks.messages import Task, TaskFailedError
from agenthub.testing._result_changes import result_changes
from agenthub.testing._script import Script, TaskKey, quoted
from agenthub.testing._scripted_waits import SHORTEST_MS, ScriptedWaits
from agenthub.testing._timeline import Timeline
from agenthub.v1 import session_pb2, stream_pb2, task_pb2

__tracebackhide__ = True


class Probe:
    """The worker calls it from any thread, and the driver reads it."""

    def __init__(
        self,
        root: TaskKey,
        script: Script,
        timeline: Timeline,
        context: contextvars.Context,
        leftovers: Collection[TaskKey],
    ) -> None:
        """`leftovers` are tasks of earlier runs. Other code may have begun them, so their replay is not checked."""
        self.root = root
        self.script = script
        self.timeline = timeline
        self.context = context
        """The context variables of the test, which each handler gets."""
        self.changed = threading.Event()
        """Set when the driver may have something to do."""
        self.mistake: BaseException | None = None
        """The first error of the script, or the first hold."""
        self.runs: Counter[str] = Counter()
        """How often the function of each step of the root was called, by step id."""
        self.waits: dict[TaskKey, ScriptedWaits] = {}
        """Of each task that the worker has got."""
        self.subtask_results: list[bytes] = []
        self.agents: set[str] = set()
        """The names of the app's workers."""
        self._leftovers = leftovers
        # The id and the name of the root's last suspension. Its next delivery shows that the suspension is stored.
        self._suspension: tuple[str, str] | None = None
        self._tasks_by_lease: dict[bytes, TaskKey] = {}
        self._errors: dict[TaskKey, BaseException | None] = {}
        self._lock = threading.Lock()

    def receiving(self, delivery: session_pb2.Delivery) -> bool:
        """Returns whether the worker must crash instead of getting the delivery."""
        if subtask := self.timeline.calls.get(delivery.result.task_id):
            return self.timeline.reached("sub-task", subtask.id, subtask.name)
        if self._suspension and (delivery.task.to, delivery.task.id) == self.root:
            return self.timeline.reached("wait", *self._suspension)
        return False

    def publishing(self, task: task_pb2.Task) -> None:
        if (task.parent.mailbox, task.parent.id) == self.root:
            self.timeline.called("sub-task", task.id, task.to, f"sub-task for {task.to}")

    def delivered(self, lease: bytes, task: Task) -> None:
        self._tasks_by_lease[lease] = key_of(task)
        self.waits.setdefault(key_of(task), ScriptedWaits(task.to, self.script if self._is_scripted(task) else None))

    def step_started(self, step_id: str) -> None:
        with self._lock:
            self.runs[step_id] += 1

    def step_returned(self, name: str, returned: object, stored: object) -> None:
        with self._keeping_mistakes():
            for text in result_changes(returned, stored):
                self.timeline.result_changes[f"step {name!r}: {text}"] = None

    def step_ended(self, step_id: str, name: str, key: str) -> bool:
        """Called when the outcome of a step is stored. Returns whether the worker must crash now."""
        return self.timeline.reached("step", step_id, describe_step(name, key))

    def check_crashed(self) -> None:
        """Raises AssertionError if the task has ended before its crash."""
        if (point := self.timeline.crash_at) and (count := len(self.timeline.points_of("step"))) < point.number:
            steps = "1 step" if count == 1 else f"{count} steps"
            raise AssertionError(f"crash_after={point.number} was not reached: the task has ended after {steps}")

    def check_script_used(self) -> None:
        """Raises AssertionError if an answer was not asked for, or an input was not sent."""
        for waits in list(self.waits.values()):
            while unsent := waits.oldest_unsent():
                waits.withdrawn(unsent.wait_id)
        self.script.check_used()

    def writing(self, write: session_pb2.Write) -> None:
        """Called before a write is sent. Changes the durations of its waits."""
        if not (task := self._tasks_by_lease.get(write.lease)):
            return
        for entry in write.entries:
            match entry.WhichOneof("entry"):
                case "open_wait":
                    with self._keeping_mistakes():
                        self.waits[task].opening(entry.open_wait, time.monotonic())
                    if task == self.root and entry.open_wait.id in (self.timeline.brief_sleeps or ()):
                        self.waits[task].shorten_sleep(entry.open_wait)
                case "withdraw_wait":
                    self.waits[task].withdrawn(entry.withdraw_wait)
                # A refused answer is no fault of the handler, and the settlement reports a hold.
                case "warning" if (kind := entry.warning.kind) not in ("input", "held") and task not in self._leftovers:
                    self.timeline.warnings[f"{task.mailbox}: {kind}: {entry.warning.message}"] = kind
        if task == self.root:
            self._add_to_timeline(write)

    def settling(self, task: Task, settlement: session_pb2.Settlement, error: BaseException | None) -> None:
        """Called before a settlement is sent. Changes the delays in it that no call to the broker can end."""
        released = settlement.released
        self._errors[key_of(task)] = error if settlement.HasField("failed") or released.after_ms else None
        if settlement.failed.outage:
            # Otherwise a mock that always fails would be called for an hour.
            settlement.failed.outage, settlement.failed.retry_after_ms = False, 0
        if released.held and key_of(task) not in self._leftovers:
            self.timeline.is_held = True
            self.mistake = self.mistake or AssertionError(f"a task of {task.to} is held: {released.held}")
        if released.after_ms and not released.held:
            released.after_ms = SHORTEST_MS
        if released.HasField("suspension"):
            if key_of(task) == self.root:
                calls, idle = self.timeline.calls, released.suspension.idle
                if len(idle.waits) == 1 and not idle.subtasks:
                    self.timeline.lone_waits.update(idle.waits)
                names = [calls[each].text if each in calls else "sleep" for each in idle.waits]
                self._suspension = uuid.uuid4().hex, ", ".join(names) or "suspend"
            with self._keeping_mistakes():
                self.waits[key_of(task)].suspending(released.suspension, time.monotonic())
        if settlement.HasField("completed") and key_of(task) != self.root:
            self.subtask_results.append(settlement.completed.payload)
        self.changed.set()

    def error_of(self, task: TaskKey) -> BaseException | None:
        """The exception that has ended the task's last attempt. The exceptions of failed sub-tasks become its causes."""
        error = self._errors.pop(task, None)
        for each in list(chain_of(error)) if error else ():
            if isinstance(each, TaskFailedError) and each.__cause__ is None:
                each.__cause__ = self.error_of(TaskKey(each.result.to, each.result.task_id))
        return error

    def _add_to_timeline(self, write: session_pb2.Write) -> None:
        for entry in write.entries:
            wait = entry.open_wait
            if entry.HasField("header"):
                self.timeline.version = entry.header.handler_version
            elif wait.kind == stream_pb2.WAIT_KIND_ASK:
                self.timeline.called("question", wait.id, "", f"question {quoted(Content(wait.question))}")
            elif wait.kind == stream_pb2.WAIT_KIND_RECEIVE:
                self.timeline.called("input", wait.id, wait.input_name, f"input {wait.input_name!r}")
        for step in write.steps:
            if step.state != stream_pb2.STEP_STATE_DISCARDED and not (step.HasField("retry_after_ms") or step.subtask):
                self.timeline.called("step", step.id, step.name, f"step {describe_step(step.name, step.key)}")

    def _is_scripted(self, task: Task) -> bool:
        """Whether the questions of the task would reach the caller of the root."""
        if not task.parent:
            return key_of(task) == self.root
        parent = task.fields.parent
        return (parent.root_mailbox, parent.root_id) == self.root and not (parent.detached or parent.answers_questions)

    @contextlib.contextmanager
    def _keeping_mistakes(self) -> Iterator[None]:
        try:
            yield
        except BaseException as error:  # noqa: BLE001 - also `pytest.fail` in the test's function; the driver raises it.
            self.mistake = self.mistake or error


def describe_step(name: str, key: str) -> str:
    return f"{name!r} with the key {key!r}" if key else repr(name)


def key_of(task: Task) -> TaskKey:
    return TaskKey(task.to, task.id)
