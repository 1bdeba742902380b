"""Finds the moment at which a handler only waits, so that its task can be suspended."""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from agenthub._base.event_loops import MustRun, call_on_loop
from agenthub._base.grace_period import GracePeriod
from agenthub._base.timers import Timer
from agenthub._steps import time_limits, warnings
from agenthub._steps.mistakes import LOCAL_TIMEOUT, Mistake
from agenthub._workers.output import Output
from agenthub._workers.steps.branches import loop_of
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.inspection import timeouts_of
from agenthub._workers.steps.scope import Scope
from agenthub._workers.steps.task_watch import has_callbacks
from agenthub._workers.steps.wait_ends import WaitEnds
from agenthub.v1 import stream_pb2

# How long work without any activity delays a suspension. The work may need a lock that a waiting function holds, and
# readers see that function's question only at the suspension.
MAX_SILENT_WORK_S = 300
# The same before the restart for a retry, unless the work is in a model call. A step is often retried under a semaphore.
MAX_SILENT_WORK_AT_RESTART_S = 1


@dataclass
class Idle:
    """The calls of a handler that only waits."""

    scopes: list[Scope] = field(default_factory=list)
    waits: list[Call] = field(default_factory=list)
    requests: list[Call] = field(default_factory=list)
    is_aside: bool = False
    """Whether some function does not await its wait itself."""
    quiet_s: float = 0

    @property
    def position(self) -> int:
        return sum(scope.turns.order.handed for scope in self.scopes)

    def collect(self, scope: Scope, *, restarts: bool) -> bool:
        """Returns whether the scope has a wait, and nothing in it runs."""
        if not scope.has_calls or scope.has_ended or scope.turns.is_busy or scope.catch_up.waiting:
            return False
        if not scope.is_callback:
            self.scopes.append(scope)
        waits = len(self.waits)
        for call in scope.turns.order.pending.values():
            # The scope of a step's function, or of a request's callbacks.
            inner = scope.inner.get(call.id)
            if call.blocked:
                self.waits.append(call)
            elif inner and inner.pending():
                if not self.collect(inner, restarts=restarts):
                    return False
            elif call.kind != "request" or not (restarts or (call.has_started and not call.needs_worker)):
                return False
            if call.kind == "request":
                self.requests.append(call)
                continue
            self.is_aside |= call.branch is not scope.owner
        return len(self.waits) > waits

    def wait_with_timeout(self) -> Call | None:
        """A wait around which asyncio has a timeout. One around a request or a retried step may simply start again."""
        waits = [call for call in self.waits if call.kind == "wait"]
        others = {call.branch for call in (*self.waits, *self.requests) if call.kind != "wait"}
        branches = {call.branch for call in waits}
        if any(isinstance(each, asyncio.Task) and has_callbacks(each) for each in branches):
            branches |= {scope.owner for scope in self.scopes if scope.owner} - others
        timed = {each for each in branches if any(timeouts_of(each, with_sleeps=False))}
        return next((call for call in waits if call.branch in timed), waits[0]) if timed else None


class Idling:
    """Checks the handler after each of its activities, while calls are blocked. The lock of the session guards it."""

    def __init__(
        self, root: Scope, output: Output, ends: WaitEnds, grace: GracePeriod, on_idle: Callable[[Idle], None]
    ) -> None:
        self._grace = grace
        self._root, self._output, self._ends, self._on_idle = root, output, ends, on_idle
        self._shared = root.shared
        self.restarts = False
        """Whether the run must end, so that readers discard the output of a failed try."""
        self.has_asked = False
        self.lost_timeout: Mistake | None = None
        """Set if the suspension ends a timeout around a wait."""
        self.keeps_worker: Callable[[list[str]], bool] | None = None
        """For `agenthub.testing`: whether the waits with these ids end without a suspension."""
        self.work: set[tuple[object, ...]] = set()
        """The running functions that an adapter knows of and that are no steps, each as its `current_work`."""
        self.model_calls: dict[object, tuple[object, ...]] = {}
        """The `current_work` of each model call that is running."""
        self._active_at = 0.0
        self._timer: Timer | None = None
        self._is_over = False

    def note_activity(self) -> None:
        if (self._ends.waiting or self.restarts) and not self._is_over:
            self._active_at = time.monotonic()
            delay_s = len(self._root.turns.order.pending) * time_limits.IDLE_CHECK_DELAY_PER_CALL_S
            self._check_at(self._active_at + time_limits.MIN_QUIET_S + delay_s)

    def stop(self) -> None:
        self._is_over = True
        if self._timer:
            self._timer.cancel()

    def _check_at(self, due: float) -> None:
        if not self._timer or due < self._timer.due:
            if self._timer:
                self._timer.cancel()
            self._timer = self._shared.timers.at(due, self._due)

    def _due(self) -> None:
        # A handler may look quiet only because its event loop is overloaded. So the check queues on that loop.
        if loop := loop_of(self._root.owner):
            call_on_loop(loop, MustRun(self._check))
        else:
            self._check()

    def _check(self) -> None:
        with self._shared.lock:
            self._timer = None
            if self._is_over or not (self._ends.waiting or self.restarts):
                return
            idle, now = Idle(), time.monotonic()
            is_idle = idle.collect(self._root, restarts=self.restarts)
            working = self._working(idle) if is_idle else set()
            is_patient = not self.restarts or not working.isdisjoint(self.model_calls.values())
            limit_s = MAX_SILENT_WORK_S if is_patient else MAX_SILENT_WORK_AT_RESTART_S
            if not is_idle or (working and now < self._active_at + limit_s):
                self._ends.poll()
                # The handler may become idle without calling `note_activity`, as when the pause of a thread runs out.
                # So the check repeats, at growing intervals.
                self._check_at(now + max(now - self._active_at, time_limits.MIN_QUIET_S))
            elif self._output.is_writing or self._ends.is_reading:
                self.note_activity()
            elif wait_s := self._remaining_s(idle, now):
                if idle.quiet_s > time_limits.MIN_QUIET_S or wait_s > time_limits.MIN_QUIET_S:
                    self._ends.poll()
                self._check_at(now + wait_s)
            elif self.keeps_worker and not self.restarts and self.keeps_worker([call.wait_id for call in idle.waits]):
                self._ends.poll()
                self.note_activity()
            else:
                if working:
                    self._shared.recorder.warn(warnings.CUT_WORK if self.restarts else warnings.LATE)
                self.stop()
                self._on_idle(idle)

    def _working(self, idle: Idle) -> set[tuple[object, ...]]:
        """The innermost functions of `work` that neither wait nor await a sub-task."""
        paths = [*(call.work for call in (*idle.waits, *idle.requests)), *(each[:-1] for each in self.work)]
        excused = {item for path in paths for item in path}
        return {each for each in self.work if each[-1] not in excused}

    def _remaining_s(self, idle: Idle, now: float) -> float:
        if self.restarts:
            return 0
        idle.quiet_s = self._quiet_s(idle)
        if (remaining_s := self._active_at + idle.quiet_s - now) > 0:
            return remaining_s
        branches = {call.branch for scope in idle.scopes for call in scope.pending()}
        timeouts = [
            each for branch in branches | {scope.owner for scope in idle.scopes} for each in timeouts_of(branch)
        ]
        # The limit counts from the last activity, so that a branch that polls does not keep the worker for ever.
        if timeouts and now + min(timeouts) <= self._active_at + time_limits.MAX_LOCAL_TIMEOUT_S:
            return max(min(timeouts), 0) + time_limits.LOCAL_TIMEOUT_MARGIN_S
        if timeouts and (wait := idle.wait_with_timeout()):
            self.lost_timeout = wait.mistake(LOCAL_TIMEOUT)
        return 0

    def _quiet_s(self, idle: Idle) -> float:
        journal = self._shared.recorder.journal
        records = journal.wait_records
        learned_s = max((max(each) for each in journal.quiet_ms.values()), default=0) / 1000
        quiet = [time_limits.ASIDE_QUIET_S if idle.is_aside else time_limits.MIN_QUIET_S]
        if idle.position in journal.quiet_ms:
            quiet.append(learned_s)
        if idle.is_aside and max(call.called_at for call in idle.waits) < max(each.resumed_at for each in idle.scopes):
            quiet.append(learned_s or time_limits.LOSER_QUIET_S)
        for opened in (records.by_id[call.wait_id].opened for call in idle.waits):
            if opened.kind == stream_pb2.WAIT_KIND_TAKE or records.untaken.get(opened.input_name):
                quiet.append(time_limits.INPUT_QUIET_S)
            elif opened.input_name:
                quiet.append(min(idle.position * time_limits.QUIET_PER_OUTCOME_S, time_limits.MAX_OUTCOME_QUIET_S))
        if count := len(idle.requests):
            requests_s = min(
                max(count * time_limits.QUIET_PER_REQUEST_S, time_limits.MIN_REQUEST_QUIET_S),
                time_limits.MAX_REQUEST_QUIET_S,
            )
            quiet.append(time_limits.QUESTION_QUIET_S if self.has_asked or self._grace.is_stopping else requests_s)
        return max(quiet)
