"""Collects what the handlers of one run do, and decides when their worker crashes."""

import contextlib
import contextvars
import threading
import time
from collections import Counter
from collections.abc import Iterator

from agenthub._tasks.failures import chain_of
from agenthub._tasks.messages import Task, TaskFailedError
from agenthub.testing._script import Script, TaskKey
from agenthub.testing._scripted_waits import SHORTEST_MS, ScriptedWaits
from agenthub.v1 import session_pb2

__tracebackhide__ = True


class Probe:
    """The worker calls it from any thread, and the driver reads it."""

    def __init__(self, root: TaskKey, script: Script, crash_after: int | None, context: contextvars.Context) -> None:
        self.root = root
        self.script = script
        self.context = context
        """The context variables of the test, which each handler gets."""
        self.changed = threading.Event()
        """Set when the driver may have something to do."""
        self.mistake: BaseException | None = None
        """The first error of the script."""
        self.runs: Counter[str] = Counter()
        """How often the function of each step of the root was called, by step id."""
        self.ended_steps: dict[str, str] = {}
        """The names of the root's steps whose outcomes are stored, by id and in order."""
        self.waits: dict[TaskKey, ScriptedWaits] = {}
        """Of each task that the worker has got."""
        self.warnings: set[str] = set()
        self.subtask_results: list[bytes] = []
        self._crash_after = crash_after
        self._tasks_by_lease: dict[bytes, TaskKey] = {}
        self._errors: dict[TaskKey, BaseException | None] = {}
        self._lock = threading.Lock()

    def delivered(self, lease: bytes, task: Task) -> None:
        self._tasks_by_lease[lease] = key_of(task)
        self.waits.setdefault(key_of(task), ScriptedWaits(task.to, self.script if self._is_scripted(task) else None))

    def step_started(self, step_id: str) -> None:
        with self._lock:
            self.runs[step_id] += 1

    def step_ended(self, step_id: str, name: str, key: str) -> bool:
        """Called when the outcome of a step is stored. Returns whether the worker must crash now."""
        with self._lock:
            is_new = step_id not in self.ended_steps
            self.ended_steps[step_id] = f"{name!r} with the key {key!r}" if key else repr(name)
            return is_new and len(self.ended_steps) == self._crash_after

    def check_crashed(self) -> None:
        """Raises AssertionError if the task has ended before its crash."""
        if (count := len(self.ended_steps)) < (self._crash_after or 0):
            steps = "1 step" if count == 1 else f"{count} steps"
            raise AssertionError(f"crash_after={self._crash_after} was not reached: the task has ended after {steps}")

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
                case "withdraw_wait":
                    self.waits[task].withdrawn(entry.withdraw_wait)
                case "warning" if entry.warning.kind != "input":  # A refused answer is no fault of the handler.
                    self.warnings.add(f"{task.mailbox}: {entry.warning.kind}: {entry.warning.message}")

    def settling(self, task: Task, settlement: session_pb2.Settlement, error: BaseException | None) -> None:
        """Called before a settlement is sent. Changes the delays in it that no call to the broker can end."""
        released = settlement.released
        self._errors[key_of(task)] = error if settlement.HasField("failed") or released.after_ms else None
        if settlement.failed.outage:
            # Otherwise a mock that always fails would be called for an hour.
            settlement.failed.outage, settlement.failed.retry_after_ms = False, 0
        if released.after_ms:
            released.after_ms = SHORTEST_MS
        if released.HasField("suspension"):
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


def key_of(task: Task) -> TaskKey:
    return TaskKey(task.to, task.id)
