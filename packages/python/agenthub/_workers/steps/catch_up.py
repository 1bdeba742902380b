"""Notices a changed handler: its scope makes a new call before it has passed the point of the last suspension."""

import time
from functools import partial

from agenthub._base.futures import HubFuture, running_future
from agenthub._steps import time_limits
from agenthub._steps.progress import SuspendedAt
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.turns import Shared


class CatchUp:
    """One execution of a scope that was running at the last suspension. Call all methods with the lock held."""

    def __init__(self, shared: Shared, suspension: SuspendedAt, scope_id: str) -> None:
        self._shared, self._suspension = shared, suspension
        self.is_done = False
        self.has_new_outcome = self._is_past = False
        # Example: two people must approve. The new code asks only one, so it must not pay after the other has refused.
        self._unasked = shared.recorder.journal.progress.answered_in(scope_id)
        self._count = self._later_count = 0
        self._undecided: list[HubFuture[bool]] = []

    def handed(self, call_id: str, count: int, record_number: int, *, is_subtask: bool = False) -> None:
        """Called when the scope gets an outcome. `record_number` is 0 if the journal has lacked it."""
        self._count = count
        self.has_new_outcome |= not is_subtask and not 0 < record_number <= self._suspension.number
        # Example: charge; ask; ship; crash. If the new code omits `charge`, `ship` must not count in its place.
        self._later_count += not is_subtask and call_id in self._shared.recorder.journal.progress.later_calls
        self._is_past |= count - self._later_count > self._suspension.position
        self._finish_if_complete()

    def calling(self, earlier_calls: int) -> None:
        """Called before each call of the scope.

        Example: a parent requests A, downloads a file meanwhile, and then requests B. Its position may have been
        recorded during the download. So an idle parent has caught up when it has repeated its calls, even without a new
        outcome.
        """
        self._is_past |= earlier_calls >= self._suspension.calls
        self._finish_if_complete()

    def called(self, call_id: str) -> None:
        self._unasked.discard(call_id)
        self._finish_if_complete()

    def overtakes_answer(self, call: Call) -> bool:
        """Whether the outcome of a wait would be recorded before an earlier answer, whose question was not asked yet.

        Example: a veto races with a sleep, and the new code only sleeps. After a rollback, the veto must still win.
        """
        waits = self._shared.recorder.journal.wait_records.by_id
        if call.entry or not call.is_concurrent or call.id not in waits:
            return False
        return any(0 < waits[each].end_number < waits[call.id].end_number for each in self._unasked if each in waits)

    def allow_unasked(self) -> None:
        """For a request with callbacks. They may have asked questions, which later runs don't repeat."""
        self._unasked.clear()
        self._finish_if_complete()

    def is_behind(self) -> HubFuture[bool]:
        """For a new call: whether the scope has not caught up."""
        self._undecided.append(decision := running_future())
        if not self.has_new_outcome:
            self._decide()
        elif len(self._undecided) == 1:
            # The branch that has got an answer may have overtaken a branch that does its own I/O.
            self._decide_later()
        return decision

    def finish(self) -> None:
        """Allows all further calls."""
        self.is_done = True
        self._decide()

    def _finish_if_complete(self) -> None:
        if self._is_past and not self._unasked:
            self.finish()

    def _decide_later(self) -> None:
        self._shared.timers.at(
            time.monotonic() + time_limits.CATCH_UP_DELAY_S, partial(self._decide_if_still_at, self._count)
        )

    def _decide_if_still_at(self, count: int) -> None:
        with self._shared.lock:
            if count == self._count:
                self._decide()
            elif self._undecided:
                self._decide_later()

    def _decide(self) -> None:
        undecided, self._undecided = self._undecided, []
        for decision in undecided:
            decision.set_result(not self.is_done)
