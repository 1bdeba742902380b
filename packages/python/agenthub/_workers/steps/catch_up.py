"""Delays the new calls and the return of a scope until it has repeated its recorded calls."""

import itertools
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import CancelledError
from functools import cached_property

from agenthub._base.futures import HubFuture, running_future
from agenthub._base.timers import Timer
from agenthub._steps import time_limits
from agenthub._steps.due_calls import SUBTASK_METHODS, DueCalls
from agenthub._steps.ids import StepIds
from agenthub._steps.progress import CHANGED, RecordedCall
from agenthub._tasks.content import Content
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.turns import Shared, Turns

Blocker = Callable[[], RecordedCall | None]


class CatchUp:
    """For one execution of a scope. Call all methods with the lock held."""

    has_returned = False
    stalled_by: RecordedCall | None = None
    """The call that was due when the scope has given up its recorded order."""

    def __init__(self, shared: Shared, scope_id: str, turns: Turns, *, is_exempt: bool) -> None:
        self._shared, self._scope_id, self._turns = shared, scope_id, turns
        self._journal = shared.recorder.journal
        self._recorded = [] if is_exempt else list(self._journal.progress.recorded.get(scope_id, {}).values())
        self.due = DueCalls(self._recorded)
        self.waiting: dict[HubFuture[RecordedCall | None], Blocker] = {}
        self._progress_at = 0.0
        self._timer: Timer | None = None
        self._error: Callable[[], BaseException] | None = None
        self._has_ended = self._has_callbacks = False
        turns.patience_s, turns.on_stall = self.patience_s, self._stalled

    @property
    def is_done(self) -> bool:
        return self.due.blocker() is None

    def patience_s(self) -> float:
        """How long the scope may take to make its next due call. Another branch may repeat slow work before that."""
        if not (blocker := self.due.blocker()):
            return time_limits.STALL_DELAY_S
        learned_ms = max((max(each) for each in self._journal.quiet_ms.values()), default=0)
        worked_ms = self._journal.latest_at_ms - self._shared.recorder.accepted_at_ms if blocker.is_concurrent else 0
        return max(time_limits.STALL_DELAY_S, learned_ms / 1000, min(2 * worked_ms / 1000, time_limits.MAX_PATIENCE_S))

    def wait(self, blocker: Blocker) -> HubFuture[RecordedCall | None]:
        """The future gives None once nothing blocks, or the call that still blocks when the patience has run out."""
        self.waiting[decision := running_future()] = blocker
        if self._has_ended:
            self.end()
        elif not blocker():
            self.note_progress()
        elif not self._timer:
            self._progress_at = time.monotonic()
            self._timer = self._shared.timers.at(self._progress_at + self.patience_s(), self._check)
        return decision

    def note_progress(self) -> None:
        """Called when the scope has repeated a call, or has got the outcome of such a call."""
        if self.waiting:
            self._progress_at = time.monotonic()
            # Only up to the first that stays blocked, so that a large fan-out is not visited at each call.
            while self.waiting and not (first := next(iter(self.waiting.items())))[1]():
                del self.waiting[first[0]]
                first[0].set_result(None)

    def overtaken_answer(self, call: Call) -> RecordedCall | None:
        """A due question whose answer has preceded the outcome of this wait.

        Example: a veto races with a sleep, and the new code only sleeps. After a rollback, the veto must still win.
        """
        if call.entry or not call.is_concurrent or not call.record_number:
            return None
        waits = self._journal.wait_records.by_id
        # Another thread may have asked, and not yet have offered the answer to the order.
        unoffered = (each.id for each in self._turns.order.pending.values() if each.rank is None)
        for call_id in itertools.chain(self.due.by_id, unoffered):
            if (wait := waits.get(call_id)) and wait.input_numbers and wait.end_number < call.record_number:
                return self.due.by_id.get(call_id) or RecordedCall(call_id, "ask", "", "", None)
        return None

    def may_be_swapped(self, call: Call) -> bool:
        """Whether a step has got its number in another order than the recorded one."""
        return bool(self.stalled_by and call.entry and not call.key and self._numbered[call.name] > 1)

    def allow_callbacks(self, *, share_ids: bool) -> None:
        """Drops the calls that the callbacks of a request may have made, because later runs don't repeat those."""
        if self._has_callbacks and not share_ids:
            return
        self._has_callbacks, ids, plain = True, StepIds(self._scope_id), set()
        for call in () if share_ids else self._recorded:
            if call.method == "ask" and (wait := self._journal.wait_records.by_id.get(call.id)):
                plain.add(ids.ask(Content(wait.opened.question)))
            elif not call.key:
                plain.add(ids.next("take" if call.method == "take_inputs" else call.method, call.name))
        for call in list(self.due.by_id.values()):
            if call.method not in SUBTASK_METHODS and call.id not in plain:
                self.due.remove(call.id)
        self.note_progress()

    def accept_change(self) -> None:
        """Lets all calls start, also in later runs."""
        self.due, self.stalled_by = DueCalls(()), None
        self._shared.recorder.mark(self._scope_id, CHANGED)
        self.note_progress()

    def end(self, error: Callable[[], BaseException] | None = None) -> None:
        """Called when the scope can make no more calls. Unless it has returned, that is no sign of a change."""
        self._has_ended, self._error = True, self._error or error
        self._decide()

    @cached_property
    def _numbered(self) -> Counter[str]:
        return Counter(call.name for call in self._recorded if call.method == "step" and not call.key)

    def _stalled(self) -> None:
        self.stalled_by, self._progress_at = self.due.blocker(), time.monotonic()

    def _check(self) -> None:
        with self._shared.lock:
            self._timer, order = None, self._turns.order
            # The order still waits for a recorded outcome, such as the timeout of a call, and due calls may follow that.
            expected = order.expected() if order.is_replaying and not self._turns.is_closed else None
            if expected and not expected.is_gated:
                self._progress_at = time.monotonic()
            elif self._turns.stalled_since:
                # The order is given up by then, which releases the outcomes that the due calls may follow.
                self._progress_at = max(self._progress_at, self._turns.stalled_since + self.patience_s())
            if self.waiting and (due := self._progress_at + self.patience_s()) > time.monotonic():
                self._timer = self._shared.timers.at(due, self._check)
            else:
                self._decide()

    def _decide(self) -> None:
        if self._timer:
            self._timer.cancel()
        waiting, self.waiting, self._timer = self.waiting, {}, None
        for decision, blocker in waiting.items():
            if self._error:
                decision.set_exception(self._error())
            elif self._has_ended and not self.has_returned and blocker():
                decision.set_exception(CancelledError("nobody waits for the outcome anymore"))
            else:
                decision.set_result(blocker())
