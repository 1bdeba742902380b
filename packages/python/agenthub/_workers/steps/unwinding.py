"""Ends a handler whose task is suspended, and notices if the handler was still working."""

import asyncio
import sys
import threading
import time
from collections.abc import Callable

from agenthub._base.arguments import MAX_UINT32
from agenthub._base.errors import Suspended
from agenthub._base.event_loops import call_on_loop
from agenthub._base.timers import Timer
from agenthub._steps import time_limits, warnings
from agenthub._tasks.failures import is_cancellation, is_suspension
from agenthub._workers.steps.branches import Branch, current_branch, ignore_exception, loop_of
from agenthub._workers.steps.idling import Idle
from agenthub._workers.steps.pause import Pause
from agenthub._workers.steps.scope import Scope
from agenthub.v1 import session_pb2, stream_pb2

# Each branch may make calls in its `except` and `finally` blocks. More come from a loop that catches the suspension.
MAX_CALLS = 100
EXTRA_CALLS_PER_BRANCH = 4
# The pool of a parent may go on to each of its remaining items, of which a tree has at most so many.
EXTRA_CALLS_OF_PARENT = 10_000
# How often a task is delivered again at one position because its handler was still working.
MAX_PREMATURE = 2


def suspension_of(idle: Idle) -> session_pb2.Suspension:
    scopes = [stream_pb2.ScopePosition(scope=each.id, position=each.turns.order.handed) for each in idle.scopes]
    waits, subtasks = [call.wait_id for call in idle.waits], [call.name for call in idle.requests]
    event = stream_pb2.Suspended(scopes=scopes)
    return session_pb2.Suspension(idle=session_pb2.Idle(waits=waits, subtasks=subtasks, event=event))


class Unwinding:
    """Call all methods with the lock of the session held. `abandon` settles the task without the handler."""

    def __init__(
        self, root: Scope, idle: Idle, suspension: session_pb2.Suspension, abandon: Callable[[], None]
    ) -> None:
        self._root, self._idle, self._suspension, self._abandon = root, idle, suspension, abandon
        self._shared = root.shared
        self._began_at = time.monotonic()
        self._premature = len(self._shared.recorder.journal.quiet_ms.get(idle.position, ()))
        self._reacted: set[Branch | None] = set()
        self._reaction = Pause(self._shared.lock, lambda: None)
        self._calls_left = MAX_CALLS + EXTRA_CALLS_PER_BRANCH * (len(idle.waits) + len(idle.requests))
        if idle.requests and not idle.waits:
            self._calls_left += EXTRA_CALLS_OF_PARENT
        self._timers: list[Timer] = []
        self.is_abandoned = False

    def begin(self) -> None:
        """Raises `Suspended` in all pending calls."""
        for scope in self._idle.scopes:
            scope.turns.close()
        for call in self._idle.waits:
            call.unblock(Suspended())
        for call in self._idle.requests:
            if call.interrupt:
                call.interrupt(Suspended())
        if self._idle.is_aside:
            self._abandon_unless_reacting(time_limits.UNWINDING_TIMEOUT_S, is_premature=True)

    def note_signal(self) -> None:
        """Called in a branch that gets `Suspended`."""
        if (branch := current_branch()) not in self._reacted:
            self._reacted.add(branch)
            ignore_exception(branch)
        # Example: one thread gets `Suspended`, and the handler's thread makes a call just after that. The call may be a
        # cleanup, or follow unrelated work. It counts as work the first time, which costs one more run. That run has
        # waited longer for the work, so a prompt call then counts as a reaction. So does a parent's long period.
        has_waited = self._premature or (not self._idle.waits and self._idle.quiet_s >= time_limits.PARENT_QUIET_S)
        self._reaction.begin(loop_of(branch), time_limits.REACTION_TIME_S if has_waited else 0)

    def note_call(self) -> bool:
        """Called in a branch that makes a call. Returns False if that call must never end."""
        self.note_progress(current_branch())
        self.note_signal()
        self._calls_left -= 1
        if self._calls_left < 0:
            self._give_up()
        return self._calls_left >= 0

    def note_progress(self, branch: Branch | None) -> None:
        """Called when a branch makes a call, or its function returns normally."""
        if not self._suspension.HasField("idle") or branch in self._reacted or self._reaction.is_on or is_cleaning_up():
            return
        event = self._suspension.idle.event
        if event.quiet_ms:
            return
        if self._root.has_ended or self._premature >= MAX_PREMATURE:
            self._shared.recorder.warn(warnings.LATE)
        else:
            worked_s = self._idle.quiet_s + time.monotonic() - self._began_at
            quiet_ms = round(time_limits.PREMATURE_QUIET_FACTOR * 1000 * worked_s)
            event.quiet_ms = min(quiet_ms + time_limits.PREMATURE_QUIET_MARGIN_MS, MAX_UINT32)

    def note_wait_end(self) -> None:
        self._abandon_unless_reacting(time_limits.UNWINDING_TIMEOUT_AFTER_WAIT_END_S, is_premature=False)

    def end(self) -> None:
        for timer in self._timers:
            timer.cancel()

    def _abandon_unless_reacting(self, seconds: float, *, is_premature: bool) -> None:
        """A handler may wait for something that only the ended branch would have done, such as filling a queue.

        With `is_premature`, such a handler counts as still working, so its next run gets a longer quiet period.
        """

        def check() -> None:
            with self._shared.lock:
                if self._root.owner not in self._reacted and not self._root.has_ended:
                    if is_premature:
                        self.note_progress(None)
                    self._give_up()

        self._timers.append(self._shared.timers.at(time.monotonic() + seconds, check))

    def _give_up(self) -> None:
        if self.is_abandoned or self._root.has_ended:
            return
        self.is_abandoned = True
        self._abandon()
        if isinstance(owner := self._root.owner, asyncio.Task):
            call_on_loop(owner.get_loop(), owner.cancel)


def is_cleaning_up() -> bool:
    """Whether the caller is in an `except` or a `finally` that the suspension has reached."""
    error = sys.exception()
    return error is not None and (is_suspension(error) or is_cancellation(error))


# Without a reference, the garbage collector would resume these tasks with GeneratorExit.
PARKED: set[asyncio.Future[None]] = set()


async def park() -> None:
    """Blocks the caller for ever, unless it is cancelled."""
    if not (loop := loop_of(current_branch())):
        threading.Event().wait()
        return
    PARKED.add(never := loop.create_future())
    never.add_done_callback(PARKED.discard)
    await never
