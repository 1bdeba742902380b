"""Notices the calls of one scope that a later run may not repeat in the same way."""

import threading

from agenthub._steps import warnings
from agenthub._steps.order import Order
from agenthub._tasks.step_errors import ReplayWarning
from agenthub._workers.steps.branches import Branch, loop_of
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.inspection import is_in_as_completed, loops_over_set
from agenthub._workers.steps.turns import Shared


class Checks:
    """Call all methods with the lock of the session held."""

    def __init__(self, shared: Shared, order: Order[Call]) -> None:
        self._lock, self._recorder = shared.lock, shared.recorder
        self._order = order
        # By step name or question: the calls without a key, each with the branch that has given it its number.
        self._numbered: dict[str | bytes, list[tuple[Call, Branch]]] = {}
        self._receives: dict[str, list[Call]] = {}
        self._failed: Call | None = None
        # Inspecting is slow. So it is repeated for a name only after concurrent calls, of which this is the last.
        self._last_concurrent = ""
        self._inspected: dict[str | bytes, str] = {}

    def overlap(self, call: Call) -> None:
        """Called for each call that may have others beside it."""
        self._last_concurrent = call.id

    def error(self, call: Call) -> None:
        """Called when the handler gets an error."""
        is_followed = call.id in self._recorder.journal.followed_errors
        self._failed = call if is_followed and call.kind == "step" and not call.is_concurrent else None

    def reaction(self, call: Call | None) -> None:
        """Called for the next call after an error, or with None when the handler has returned."""
        failed, self._failed = self._failed, None
        if not failed:
            return
        if not call or not (call.is_subtask or call.entry or self._recorder.journal.has_seen(call.id)):
            self._recorder.warn(warnings.changed_reaction(failed.name))

    def without_key(self, call: Call, subject: str | bytes, numbered_in: Branch) -> None:
        """`subject` is the name of a step, or the question of a wait."""
        calls = self._numbered.setdefault(subject, [])
        if calls and self._inspected.get(subject) != self._last_concurrent:
            self._inspected[subject] = self._last_concurrent
            self._inspect_order(call, numbered_in, calls[-1][1])
        while calls and calls[-1][0].id not in self._order.pending:
            calls.pop()
        if calls and calls[-1][1] is not numbered_in:
            other = calls[-1][0]
            has_gap = call.burst != other.burst and (call.follows_io or other.follows_io)
            if has_gap or isinstance(numbered_in, threading.Thread):
                self._recorder.warn(warnings.missing_keys(call.name) if call.kind == "step" else warnings.EQUAL_WAITS)
        calls.append((call, numbered_in))

    def receive(self, call: Call) -> None:
        receives = self._receives.setdefault(call.name, [])
        while receives and receives[-1].id not in self._order.pending:
            receives.pop()
        if receives and receives[-1].handed_before < call.handed_before and call.has_started:
            self._recorder.warn(warnings.second_receive(call.name))
        receives.append(call)

    def _inspect_order(self, call: Call, branch: Branch, previous: Branch) -> None:
        warning = warnings.unordered_steps(call.name) if call.kind == "step" else warnings.EQUAL_WAITS
        if not (loop := loop_of(branch)):
            return
        if branch is previous:
            loop.call_soon(lambda: self._warn(warning) if loops_over_set(branch) else None)
        elif is_in_as_completed(branch):
            self._warn(warning)

    def _warn(self, warning: ReplayWarning) -> None:
        with self._lock:
            self._recorder.warn(warning)
