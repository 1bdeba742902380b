"""Notices the calls of one scope that may get each other's outcomes."""

import asyncio
import contextlib
import threading

from agenthub._base.errors import StepMisuse
from agenthub._steps.mistakes import EQUAL_WAITS, MISSING_KEYS, SECOND_RECEIVE, UNORDERED_STEPS, Mistake
from agenthub._steps.order import Order
from agenthub._workers.steps.branches import Branch, is_cancelling, loop_of
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.forgotten_tasks import ForgottenTasks
from agenthub._workers.steps.inspection import is_in_as_completed, loops_over_set
from agenthub._workers.steps.task_watch import has_callbacks
from agenthub._workers.steps.turns import Shared


class Checks:
    """Call all methods with the lock of the session held."""

    def __init__(self, shared: Shared, order: Order[Call], forgotten: ForgottenTasks) -> None:
        self._shared, self._order, self._forgotten = shared, order, forgotten
        # By step name or question: the calls without a key, each with the branch that has given it its number.
        self._numbered: dict[str | bytes, list[tuple[Call, Branch]]] = {}
        self._receives: dict[str, list[Call]] = {}
        self.last_concurrent = ""
        """Inspecting is slow. So it is repeated for a name only after concurrent calls, of which this is the last."""
        self._inspected: dict[str | bytes, str] = {}

    def without_key(self, call: Call, subject: str | bytes, numbered_in: Branch) -> None:
        """Sets the `flaw` of a call. `subject` is the name of a step, or the question of a wait."""
        calls = self._numbered.setdefault(subject, [])
        if calls and self._inspected.get(subject) != self.last_concurrent:
            self._inspected[subject] = self.last_concurrent
            self._inspect_order(call, numbered_in, calls[-1][1])
        while calls and calls[-1][0].id not in self._order.pending:
            calls.pop()
        if calls and calls[-1][1] is not numbered_in:
            other = calls[-1][0]
            has_gap = call.burst != other.burst and (call.follows_io or other.follows_io)
            if has_gap or isinstance(numbered_in, threading.Thread):
                call.flaw = self._mistake(call, MISSING_KEYS)
        calls.append((call, numbered_in))

    def receive(self, call: Call) -> Mistake | None:
        receives = self._receives.setdefault(call.name, [])
        while receives and receives[-1].id not in self._order.pending:
            receives.pop()
        receives.append(call)
        if len(receives) == 1 or (earlier := receives[-2]).handed_before == call.handed_before or not call.has_started:
            return None
        task = earlier.branch
        is_dropped = isinstance(task, asyncio.Task) and not has_callbacks(task) and not is_cancelling(task)
        return call.mistake(SECOND_RECEIVE) if is_dropped and self._forgotten.is_known(task) else None

    def _mistake(self, call: Call, text: str) -> Mistake:
        # An earlier run may have made the call, which was then cut off.
        is_recorded = call.is_known or self._shared.recorder.journal.progress_number > 0
        return Mistake(call.mistake(text if call.kind == "step" else EQUAL_WAITS).message, is_recorded)

    def _inspect_order(self, call: Call, branch: Branch, previous: Branch) -> None:
        def check_loop() -> None:
            with contextlib.suppress(StepMisuse):  # The task fails anyway.
                if loops_over_set(branch):
                    self._shared.refuse(self._mistake(call, UNORDERED_STEPS))

        if (loop := loop_of(branch)) and branch is previous:
            loop.call_soon(check_loop)
        elif loop and is_in_as_completed(branch):
            call.flaw = self._mistake(call, UNORDERED_STEPS)
