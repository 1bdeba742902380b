"""Leads one task to its end, as its caller would."""

import contextlib
import time
from collections.abc import Callable
from concurrent.futures import CancelledError
from dataclasses import replace

import grpc

from agenthub._base.errors import HubError
from agenthub._base.threads import Threads
from agenthub._hub import Hub
from agenthub._queries.browse import TaskInfo
from agenthub._queries.stream import Stream
from agenthub._tasks.events import StreamEvent
from agenthub.testing._app_worker import AppWorker
from agenthub.testing._obstacles import PATIENCE_S, Obstacles, describe_waits
from agenthub.testing._probe import Probe
from agenthub.testing._script import OnBehalfOf, TaskKey, quoted

__tracebackhide__ = True

# The range of the pause between two lists of the tasks, in seconds. It doubles while nothing happens.
MIN_PAUSE_S = 0.002
MAX_PAUSE_S = 0.1
# How long a broker that may have failed gets to cancel a task, in seconds.
CANCEL_S = 5
# How many lists in a row must show no activity. The end of a sub-task takes a moment to reach its parent.
QUIET_LISTS = 6
# A task has ended or continued since it was listed.
OUTDATED = grpc.StatusCode.NOT_FOUND, grpc.StatusCode.FAILED_PRECONDITION


class Driver:
    """Sends the scripted answers, ends sleeps, and restarts the worker. Its calls block."""

    def __init__(self, hub: Hub, worker: AppWorker, probe: Probe, obstacles: Obstacles) -> None:
        self._hub = hub
        self._worker = worker
        self._probe = probe
        self._obstacles = obstacles
        self._quiet_lists = 0

    def follow(self, stream: Stream, timeout_s: float, is_cancelled: Callable[[], bool]) -> list[StreamEvent]:
        """Returns all events when the task has ended. If the call raises, the task is cancelled."""
        events = Threads().submit(lambda: list(stream))
        events.add_done_callback(lambda _: self._probe.changed.set())
        deadline, pause_s = time.monotonic() + timeout_s, MIN_PAUSE_S
        try:
            while not events.done():
                if is_cancelled():
                    raise CancelledError
                tasks = self._advance()
                if time.monotonic() > deadline and not events.done():
                    message = f"the task has not ended within timeout_s={timeout_s}:{describe_waits(tasks)}"
                    raise AssertionError(message) from self._probe.error_of(self._probe.root)
                pause_s = MIN_PAUSE_S if self._probe.changed.wait(pause_s) else min(2 * pause_s, MAX_PAUSE_S)
                self._probe.changed.clear()
            if self._probe.mistake:
                raise self._probe.mistake
        except BaseException:
            # Otherwise the next run of the test would continue the task.
            with contextlib.suppress(HubError, TimeoutError):
                self._hub.cancel(*self._probe.root).result(CANCEL_S)
            raise
        finally:
            self._worker.stop()
        return events.result()

    def _advance(self) -> list[TaskInfo]:
        """Ends the waits that it can. Returns the unfinished tasks."""
        if self._probe.mistake:
            raise self._probe.mistake
        self._worker.keep_running()
        self._obstacles.app = self._worker.app
        tasks = self._unfinished_tasks()
        continued = [task for task in tasks if self._reply(task) or self._wake(task, is_last_resort=False)]
        self._quiet_lists = 0 if continued or self._obstacles.has_work(tasks) else self._quiet_lists + 1
        newest_first = sorted(tasks, key=lambda task: -task.accepted_at_ms)
        if self._quiet_lists >= QUIET_LISTS and any(self._wake(task, is_last_resort=True) for task in newest_first):
            self._quiet_lists = 0
        self._obstacles.check(tasks, time.monotonic(), is_idle=self._quiet_lists >= QUIET_LISTS)
        return tasks

    def _unfinished_tasks(self) -> list[TaskInfo]:
        tree = self._hub.task_tree(*self._probe.root)
        listed = list(self._hub.list_tasks(states=["queued", "delayed", "running", "suspended"]))
        # Only the tree says whether a running handler works, or waits for sub-tasks.
        found = tree.result()
        waiting = {(each.mailbox, each.id) for each in (found.tasks if found else ()) if each.waits_for == "subtasks"}
        return [
            replace(task, waits_for="subtasks" if (task.mailbox, task.id) in waiting else "work")
            if task.state == "running"
            else task
            for task in listed
            if not task.mailbox.startswith("reply:")
        ]

    def _reply(self, task: TaskInfo) -> bool:
        """Sends the task's oldest reply when it is due. Returns whether the task had a reply."""
        key = TaskKey(task.mailbox, task.id)
        if not (waits := self._probe.waits.get(key)) or not (unsent := waits.oldest_unsent()):
            return False
        wait_id, reply, since_s = unsent
        # An answer after the suspension tests the replay. But a running step may be waiting for the answer.
        if task.state != "suspended" and (not wait_id or time.monotonic() - since_s < PATIENCE_S):
            return True
        try:
            numbers = {step.id: step.number for step in self._hub.steps(*key).result() if step.state == "waiting"}
            if (not wait_id or wait_id in numbers) and waits.take(wait_id):
                shown = task.question.number if task.question else 0
                question = 0 if reply.input_name else numbers[wait_id] if wait_id else shown
                given = reply.value if isinstance(reply.value, OnBehalfOf) else OnBehalfOf("", reply.value)
                self._hub.answer(
                    *key, given.value, question=question, name=reply.input_name or None, on_behalf_of=given.user
                ).result()
        except HubError as error:
            if error.code not in OUTDATED:
                message = f"the broker refuses {reply.value!r} for {quoted(reply.question)}: {error}"
                raise AssertionError(message) from None
        return True

    def _wake(self, task: TaskInfo, *, is_last_resort: bool) -> bool:
        is_due = task.waits_for == "sleep"
        # The probe does not know the tasks of the test's own workers.
        if (is_due or task.state == "suspended") and (waits := self._probe.waits.get(TaskKey(task.mailbox, task.id))):
            is_due = waits.skip_sleep(time.monotonic(), is_last_resort=is_last_resort)
        try:
            if is_due:
                self._hub.wake(task.mailbox, task.id).result()
        except HubError as error:
            if error.code not in OUTDATED:
                raise
        return is_due
