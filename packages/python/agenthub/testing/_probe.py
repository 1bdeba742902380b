"""Collects what the handlers of one run do, and decides when their worker crashes."""

import contextvars
import threading
from collections import Counter

from agenthub._tasks.failures import chain_of
from agenthub._tasks.messages import Task, TaskFailedError
from agenthub.testing._script import Script, TaskKey
from agenthub.v1 import session_pb2

__tracebackhide__ = True

# The broker reads 0 as no timeout.
SHORTEST_MS = 1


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
        self._crash_after = crash_after
        self._ended_steps: set[str] = set()
        self._errors: dict[TaskKey, BaseException | None] = {}
        self._lock = threading.Lock()

    def step_started(self, step_id: str) -> None:
        with self._lock:
            self.runs[step_id] += 1

    def step_ended(self, step_id: str) -> bool:
        """Called when the outcome of a step is stored. Returns whether the worker must crash now."""
        with self._lock:
            is_new = step_id not in self._ended_steps
            self._ended_steps.add(step_id)
            return is_new and len(self._ended_steps) == self._crash_after

    def check_crashed(self) -> None:
        """Raises AssertionError if the task has ended before its crash."""
        if (count := len(self._ended_steps)) < (self._crash_after or 0):
            steps = "1 step" if count == 1 else f"{count} steps"
            raise AssertionError(f"crash_after={self._crash_after} was not reached: the task has ended after {steps}")

    def settling(self, task: Task, settlement: session_pb2.Settlement, error: BaseException | None) -> None:
        """Called before a settlement is sent. Changes the delays in it that no call to the broker can end."""
        released = settlement.released
        self._errors[key_of(task)] = error if settlement.HasField("failed") or released.after_ms else None
        if released.after_ms:
            released.after_ms = SHORTEST_MS
        if released.suspension.HasField("question") and self._is_scripted(task):
            self._apply_script(key_of(task), released.suspension)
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

    def _apply_script(self, task: TaskKey, suspension: session_pb2.Suspension) -> None:
        try:
            if reply := self.script.assign(task, suspension):
                # An answer must not race with a short timeout.
                suspension.timeout_ms = SHORTEST_MS if reply.is_timeout else 0
        except BaseException as error:  # noqa: BLE001 - also `pytest.fail` in the test's function; the driver raises it.
            self.mistake = self.mistake or error
            suspension.timeout_ms = 0


def key_of(task: Task) -> TaskKey:
    return TaskKey(task.to, task.id)
