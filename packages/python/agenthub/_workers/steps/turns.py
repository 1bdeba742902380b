"""Hands the outcomes of one scope to the handler, one at a time."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import CancelledError
from contextlib import AbstractContextManager
from dataclasses import dataclass

from agenthub._base.arguments import MAX_UINT32
from agenthub._base.futures import HubFuture, running_future
from agenthub._base.timers import Timer, Timers
from agenthub._steps import time_limits
from agenthub._steps.mistakes import Mistake
from agenthub._steps.order import CANCELLED, LIVE, Order
from agenthub._workers.output import READY
from agenthub._workers.steps.branches import Branch, loop_of
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.pause import Pause
from agenthub._workers.steps.recorder import Recorder
from agenthub._workers.steps.thread_reaction import ThreadReaction
from agenthub.v1 import stream_pb2


@dataclass(frozen=True, slots=True)
class Shared:
    """What all scopes of a run use."""

    lock: AbstractContextManager[object]
    recorder: Recorder
    timers: Timers
    on_activity: Callable[[], None]
    refuse: Callable[[Mistake], bool]


class Turns:
    """The timing around an `Order`. Call all methods with the lock held.

    Once it is closed, calls start and end without an order.
    """

    unmarked: Call | None = None
    """A step that was recorded as not concurrent, and whose outcome the scope has not got yet.

    If another branch makes a call now, the step is concurrent after all, but only its entry can tell a replay so. The
    new call therefore starts after the step's hand-over.
    """
    awaited: Call | None = None
    """The sub-task for which the scope's own thread is blocked, so that it can't react to other outcomes."""
    skipped_ms = 0
    patience_s: Callable[[], float]
    on_stall: Callable[[], None]
    """These two are set by `CatchUp`."""
    # The call that has been given its turn, and the branch that has had the last one.
    _current: Call | None = None
    _reacting: Branch | None = None
    _owner: Branch | None = None
    _burst = 0
    _follows_io = False
    _is_advancing = False
    _timer: Timer | None = None
    stalled_since = 0.0

    def __init__(self, shared: Shared, scope_id: str, *, is_closed: bool) -> None:
        self._shared = shared
        self._recorder = shared.recorder
        entries = shared.recorder.journal.entries.get(scope_id)
        self.order: Order[Call] = Order(entries.remaining() if entries else ())
        self.is_closed = is_closed or shared.recorder.hold is not None
        self._pause = Pause(shared.lock, self.advance)
        self._starting: dict[Call, HubFuture[None]] = {}

    @property
    def is_busy(self) -> bool:
        """Whether the handler is about to get an outcome, or reacts to one."""
        if self.is_closed:
            return False
        return bool(self._current or self._pause.is_on or self.order.is_replaying or self.order.expected())

    def enter(self, call: Call, owner: Branch | None) -> None:
        """Counts a call. `owner` is the branch in which the scope has begun."""
        if call.is_immediate:
            return
        is_thread, is_aside = isinstance(call.branch, threading.Thread), call.branch is not owner
        # Two threads may run their steps one after the other in this run, and at once in the next. So a call from
        # another thread than the scope's own counts as concurrent, unless its record says otherwise.
        call.is_concurrent |= is_thread and is_aside and not call.was_alone
        self.order.add(call)
        if self.is_closed:
            return
        self.stalled_since, self._owner = 0.0, owner
        if not is_aside:
            self._pause.renew_extensions()
        is_new_in_replay = bool(self.order.remaining) and not call.was_alone
        if is_thread:
            if not is_aside or call.branch is self._reacting:
                self._pause.note_call()
            # Example: a thread requests A and then B, and B has won in an earlier run. A's outcome must wait for B's
            # call.
            if call.is_subtask or (not call.entry and (call.record_number if call.is_concurrent else is_new_in_replay)):
                self._pause.begin(None, time_limits.NEXT_CALL_PAUSE_S)
        elif call.is_concurrent or is_new_in_replay or (not call.was_alone and (is_aside or call.kind != "step")):
            if not self._pause.is_on:
                self._begin_burst(follows_io=any(each.burst for each in self.order.pending.values()))
            self._pause.begin(loop_of(call.branch), 0)
        if self._pause.loop:
            call.burst, call.follows_io = self._burst, self._follows_io
        if call.is_concurrent or self.order.remaining:
            self.advance()

    def passes_at_once(self, call_id: str) -> bool:
        """Counts a recorded call that was alone, together with its outcome, if it is alone again."""
        order = self.order
        if order.pending or order.has_entry(call_id) or self._current or self._pause.is_on or self._recorder.hold:
            return False
        order.count_passed()
        return True

    def is_direct(self, call: Call) -> bool:
        """Whether the call starts and ends without waiting for a turn."""
        return self.is_closed or not (call.is_concurrent or self._pause.is_on or self._current)

    def start(self, call: Call) -> HubFuture[None]:
        """Done when the function of an unrecorded step may run, or a wait may be opened."""
        if self.is_direct(call):
            call.has_started = True
            return READY
        started = self._starting[call] = running_future()
        self.advance()
        return started

    def offer(self, call: Call, rank: int, on_turn: Callable[[], None]) -> None:
        """Takes the outcome of a call. A cancellation replaces an outcome that was not handed over."""
        self._starting.pop(call, None)
        self.order.set_outcome(call, rank)
        if self.is_closed or call is self._current:
            on_turn()
        else:
            call.on_turn = on_turn
            self.advance()

    def hand_over(self, call: Call, *, is_recorded: bool = True) -> stream_pb2.HandOver | None:
        """Counts the outcome, and returns the entry that it has written. `resume` must follow."""
        if self.is_closed or not is_recorded:
            self._starting.pop(call, None)
            self.order.remove(call)
            return None
        if call.is_immediate:
            self.order.count_passed()
            return None
        if entry := self.order.hand_over(call):
            self._current = call
            self.write(call, entry)
        return entry

    def write(self, call: Call, entry: stream_pb2.HandOver) -> None:
        if call.rank == CANCELLED:
            entry.cancelled_after_ms = min(round((time.monotonic() - call.called_at) * 1000), MAX_UINT32)
        self._recorder.hand_over(entry)

    def resume(self, call: Call) -> None:
        """Called when the handler gets the outcome. The next one follows after a pause."""
        self.stalled_since = 0.0
        if call is self._current:
            self._current = None
        if call is self.unmarked:
            self.unmarked = None
        if call is self.awaited:
            self.awaited = None
        if call.is_concurrent and not self.is_closed and not (self.awaited and self.awaited.branch is call.branch):
            self._reacting = call.waiter or call.branch
            self._pause.reaction = None
            if isinstance(thread := call.waiter if call.is_subtask else call.branch, threading.Thread):
                self._pause.reaction = ThreadReaction(thread, self._owner, self.order.pending.values())
            if call.waiter:
                self._pause.begin(None, time_limits.WAKE_UP_TIMEOUT_S)
            self._begin_burst(follows_io=False)
            share = time_limits.FULL_PAUSES / max(len(self.order.pending), time_limits.FULL_PAUSES)
            pause_s = time_limits.SUBTASK_TURN_PAUSE_S * share if call.is_subtask else time_limits.TURN_PAUSE_S
            self._pause.begin(loop_of(call.branch), pause_s)
        self.advance()

    def note_wake_up(self, branch: Branch) -> None:
        if branch is self._reacting and self._pause.until:
            self._pause.until = time.monotonic() + time_limits.TURN_PAUSE_S
            self.advance()

    def end_pause(self, branch: Branch) -> None:
        """Called when a thread has reacted by reading the outcome of a sub-task."""
        if self._reacting in (None, branch) or loop_of(branch):
            self._pause.end()
        self.advance()

    def advance(self) -> None:
        """Gives the next turn, or lets calls start."""
        self._shared.on_activity()
        if self._is_advancing or not self.order.pending:
            return
        self._is_advancing = True
        try:
            while self.order.pending and not self.is_closed and not self._current and self._give_turn():
                pass
        finally:
            self._is_advancing = False

    def close(self) -> None:
        self.is_closed = True
        if self._timer:
            self._timer.cancel()
        self._start_all()
        for call in list(self.order.pending.values()):
            on_turn, call.on_turn = call.on_turn, None
            if on_turn:
                on_turn()

    def _give_turn(self) -> bool:
        order, pause = self.order, self._pause
        call, is_replaying, is_paused = order.expected(), order.is_replaying, pause.is_on
        # Example: in a replay of a race, the winner has a record, and the loser has none. The handler first gets the
        # winner, so that it can cancel the loser before the loser's function runs again.
        must_wait = is_replaying or self.unmarked or (call and call.rank != LIVE)
        if self._starting and not must_wait and not (is_paused and (pause.loop or order.remaining)):
            self._start_all()
        if is_paused:
            if call or is_replaying or self._starting:
                self._wake_at(pause.until or time.monotonic() + time_limits.LOOP_CHECK_INTERVAL_S)
            return False
        if not call or not call.is_ready or not call.on_turn:
            return is_replaying and self._give_up_if_stalled(call)
        self._current, on_turn, call.on_turn = call, call.on_turn, None
        on_turn()
        return True

    def _give_up_if_stalled(self, expected: Call | None) -> bool:
        stall_s, order = self.patience_s(), self.order
        if expected and expected.entry and (cancelled_after_ms := expected.entry.cancelled_after_ms) is not None:
            # An earlier run has cancelled this call, perhaps by a timeout. The handler's timer must fire again.
            stall_s += cancelled_after_ms / 1000 + min(self.skipped_ms / 1000, time_limits.MAX_SKIPPED_TIME_S)
        elif expected and (expected.is_subtask or (expected.kind == "step" and expected.has_started)):
            return False
        elif not expected and order.is_loose:
            stall_s = time_limits.OPTIONAL_CALL_DELAY_S
        now = time.monotonic()
        self.stalled_since = self.stalled_since or now
        if now < self.stalled_since + stall_s:
            self._wake_at(self.stalled_since + stall_s)
            return False
        self.stalled_since = 0.0
        if not order.skip_loose():
            self.on_stall()
            order.diverge()
        return True

    def _start_all(self) -> None:
        starting, self._starting = self._starting, {}
        for call, started in starting.items():
            if call.was_cancelled:
                started.set_exception(CancelledError("an earlier run has cancelled the call"))
            else:
                call.has_started = True
                started.set_result(None)

    def _begin_burst(self, *, follows_io: bool) -> None:
        self._burst += 1
        self._follows_io = follows_io

    def _wake_at(self, due: float) -> None:
        if self._timer and self._timer.due <= due:
            return
        if self._timer:
            self._timer.cancel()
        self._timer = self._shared.timers.at(due, self._wake)

    def _wake(self) -> None:
        with self._shared.lock:
            self._timer = None
            self.advance()
