"""Decides when a handler that awaits only sub-tasks gives up its worker.

The handler has not asked for that, so it stays unless its options and its calls show that a replay repeats no work, and
finds the same sub-tasks.
"""

import time
from collections.abc import Callable

from agenthub._base.event_loops import MustRun, call_on_loop
from agenthub._base.grace_period import GracePeriod
from agenthub._base.timers import Timer
from agenthub._steps import time_limits
from agenthub._workers.output import Output
from agenthub._workers.steps.branches import loop_of
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.idling import Idle
from agenthub._workers.steps.inspection import timeouts_of
from agenthub._workers.steps.scope import Scope

# The feature level from which a handler may be suspended for sub-tasks alone.
SUSPENDED_PARENT_LEVEL = 7
MAX_DOUBLINGS = 16


class ParentSuspension:
    """Call all methods with the lock of the session held."""

    has_own_calls = False
    """Only a handler with steps or waits is bound to keep its effects inside steps."""
    _has_requests = _is_stopped = False
    _active_at = 0.0
    _timer: Timer | None = None

    def __init__(
        self,
        root: Scope,
        output: Output,
        grace: GracePeriod,
        is_allowed: Callable[[], bool],
        on_idle: Callable[[Idle], None],
    ) -> None:
        self._root, self._output, self._grace = root, output, grace
        self._is_allowed, self._on_idle = is_allowed, on_idle

    def note_subtask(self, scope: Scope, call: Call) -> None:
        if not scope.id:
            self._has_requests |= call.kind == "request"
            if not call.key:
                self.stop()

    def note_activity(self) -> None:
        if self._has_requests and self.has_own_calls and not self._is_stopped:
            self._active_at = time.monotonic()
            self._check_at(self._active_at + self._quiet_s())

    def stop(self) -> None:
        self._is_stopped = True
        if self._timer:
            self._timer.cancel()

    def _quiet_s(self) -> float:
        journal = self._root.shared.recorder.journal
        learned_s = max((max(each) for each in journal.quiet_ms.values()), default=0) / 1000
        if self._grace.is_stopping:
            return max(time_limits.ASIDE_QUIET_S, learned_s)
        return max(time_limits.PARENT_QUIET_S * (1 << min(len(journal.idle_positions), MAX_DOUBLINGS)), learned_s)

    def _check_at(self, due: float) -> None:
        if not self._timer or due < self._timer.due:
            if self._timer:
                self._timer.cancel()
            self._timer = self._root.shared.timers.at(due, self._due)

    def _due(self) -> None:
        # A handler may look quiet only because its event loop is overloaded. So the check queues on that loop.
        if loop := loop_of(self._root.owner):
            call_on_loop(loop, MustRun(self._check))
        else:
            self._check()

    def _check(self) -> None:
        """Takes the lock."""
        root = self._root
        with root.shared.lock:
            self._timer = None
            if self._is_stopped:
                return
            quiet_s, now = self._quiet_s(), time.monotonic()
            if now < self._active_at + quiet_s:
                self._check_at(self._active_at + quiet_s)
            elif self._is_allowed() and self._is_idle():
                self.stop()
                calls = root.pending()
                root.shared.recorder.mark_idle(root.turns.order.handed, root.turns.order.calls)
                is_aside = any(call.branch is not root.owner for call in calls)
                self._on_idle(Idle([root], [], calls, is_aside, quiet_s))
            elif root.pending():
                # The handler may await a request long after its call.
                self._check_at(now + quiet_s)

    def _is_idle(self) -> bool:
        """Whether all pending calls are requests that need no worker. The function of a step would run again."""
        root, calls = self._root, self._root.pending()
        recorder = root.shared.recorder
        if root.omits_calls or self._output.has_unrecorded_writes or recorder.began_in_version_1:
            return False
        if root.turns.is_busy or root.catch_up.waiting or root.postponement or self._output.is_writing:
            return False
        # A suspension at an earlier position would make the next run repeat output.
        if root.is_muted and root.turns.order.handed < recorder.journal.mark.positions[""]:
            return False
        if not all(call.kind == "request" and call.has_started and not call.needs_worker for call in calls):
            return False
        branches = {root.owner, *(call.branch for call in calls)}
        has_timer = any(next(timeouts_of(each), None) is not None for each in branches)
        return not has_timer and any(call.is_awaited and call.is_awaited() for call in calls)
