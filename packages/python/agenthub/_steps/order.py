"""Decides in which order one scope gets the outcomes of its calls. Pure."""

import heapq
import itertools
import math
from collections import deque
from collections.abc import Iterable
from typing import Generic, Literal, TypeVar

from agenthub._steps.entries import Entry
from agenthub.v1 import stream_pb2

Kind = Literal["step", "wait", "request", "publish"]

# Outcomes without an entry go by rank. The rank of a recorded one is its event number, which lies between these.
CANCELLED = 0
LIVE = 1 << 40
# Items in another order may stall at each entry. After so many stalls, the scope waits for no further call.
MAX_STALLS = 12


class OrderedCall:
    """What the order knows about a call."""

    is_concurrent = False
    """It has been pending together with another call, or its record says so."""
    was_alone = False
    """It has a record that is not concurrent."""
    is_immediate = False
    """It has a record of replay version 1, and so gets its outcome at once, whichever calls are pending.

    That version numbers the steps without a key in the resulting order. Its records also lack the number of sleeps.
    """
    entry: Entry | None = None
    rank: int | None = None
    """None until it has an outcome."""
    has_started = False
    is_gated = False
    """It waits until its scope has repeated the recorded calls. A cancellation meanwhile is not recorded."""
    handed_before = 0
    """The number of outcomes before the call."""

    def __init__(self, call_id: str, kind: Kind) -> None:
        self.id = call_id
        self.kind = kind

    @property
    def is_subtask(self) -> bool:
        return self.kind in ("request", "publish")

    @property
    def was_cancelled(self) -> bool:
        """Whether an earlier run has cancelled the call."""
        return self.entry is not None and self.entry.cancelled_after_ms is not None

    @property
    def is_ready(self) -> bool:
        return self.rank == CANCELLED if self.was_cancelled else self.rank is not None


C = TypeVar("C", bound=OrderedCall)


class Order(Generic[C]):
    """Follows the recorded entries, and then the order in which outcomes arrive."""

    def __init__(self, entries: Iterable[Entry] = ()) -> None:
        self.pending: dict[str, C] = {}
        self.calls = 0
        self.handed = 0
        self.remaining = deque(entries)
        """The entries that are still to be replayed."""
        self._entries = {entry.id: entry for entry in self.remaining}
        self.has_diverged = False
        self._stalls = 0
        # The entries up to this event no longer wait for other calls, and no call waits for them.
        self._overtaken_until = -math.inf
        self._skipped: set[str] = set()
        # The only pending call, as long as no other has joined it.
        self._alone: C | None = None
        self._sequence = itertools.count()
        # Heaps, from which calls are removed only at the top.
        self._ready: list[tuple[int, int, C]] = []
        self._ready_alone: list[tuple[int, int, C]] = []
        self._with_entry: list[tuple[int, int, C]] = []

    def add(self, call: C) -> None:
        self.calls += 1
        call.handed_before = self.handed
        if self._entries and (entry := self._entries.pop(call.id, None)):
            call.entry, call.is_concurrent = entry, True
            if entry.number <= self._overtaken_until:
                self._ignore_counts(call)
        if self.pending:
            call.is_concurrent = True
            if self._alone:
                self._alone.is_concurrent = True
        self._alone = None if call.is_concurrent else call
        self.pending[call.id] = call

    def count_passed(self) -> None:
        """Counts a call that was never pending, together with its outcome."""
        self.calls += 1
        self.handed += 1

    def has_entry(self, call_id: str) -> bool:
        """Whether a call that was not added yet has an entry."""
        return call_id in self._entries

    def set_outcome(self, call: C, rank: int) -> None:
        call.rank = rank
        self._push(self._ready, rank, call)
        is_earlier = call.was_alone or call.id in self._skipped
        if self.remaining and is_earlier and not call.entry and CANCELLED < rank < LIVE:
            self._push(self._ready_alone, rank, call)

    def remove(self, call: C) -> None:
        """Forgets a call. Without `hand_over`, it takes no position."""
        self.pending.pop(call.id, None)
        if call is self._alone:
            self._alone = None

    @property
    def is_replaying(self) -> bool:
        """Whether calls without an entry must wait for the remaining entries.

        Example: a deployment adds a step before a recorded race. The handler reaches the race only after that step, so
        a call that is pending alone must proceed.
        """
        if not self.remaining:
            return self._top(self._with_entry) is not None
        return not self._alone or (self._alone.is_subtask and not self.is_loose)

    @property
    def is_loose(self) -> bool:
        """Whether the position of the next entry does not apply, and its call may never come."""
        return bool(self.remaining) and (self.has_diverged or self.remaining[0].is_loose)

    def expected(self) -> C | None:
        """The pending call whose outcome is next, although that outcome may not be there yet."""
        if not self.is_replaying:
            return self._top(self._ready)
        if earlier := self._top(self._with_entry) or self._top(self._ready_alone):
            return earlier
        head = self.remaining[0]
        if self.is_loose:
            # As many calls must be pending as in the earlier run, so that a winner does not precede its loser's call.
            has_company = self.calls - self.handed >= head.calls - head.position
            is_excused = head.number <= self._overtaken_until or self._stalls >= MAX_STALLS
            return self.pending.get(head.id) if has_company or is_excused else None
        # Example: a handler awaits step A alone, and then races B and C. A has no entry, so the first entry has
        # position 1. A call without an entry must fill that gap first.
        if self.handed < head.position:
            # A gated call is new, and may wait for the outcomes behind the gap.
            unlisted = (each for each in self.pending.values() if not (each.entry or each.is_gated))
            return next((each for each in unlisted if each.is_subtask or each.was_alone or each.has_started), None)
        return self.pending.get(head.id) if self.calls >= head.calls else None

    def hand_over(self, call: C) -> stream_pb2.HandOver | None:
        """Counts the outcome. Returns its entry, if the journal needs one."""
        position = self.handed
        self.handed += 1
        self.remove(call)
        if self.remaining and self.remaining[0] is call.entry:
            self.remaining.popleft()
        is_new = not call.entry and call.is_concurrent and not self.remaining
        if is_new or (call.rank == CANCELLED and not call.was_cancelled):
            return stream_pb2.HandOver(id=call.id, position=position, calls=self.calls)
        return None

    def skip_loose(self) -> bool:
        """Stops waiting for the next calls, if they may have been a reaction to a discarded error."""
        if self.is_loose and self.remaining[0].id in self.pending and not self.expected():
            self._stalls += 1
            self._overtaken_until = self.remaining[0].number
            return True
        before = len(self.remaining)
        while self.remaining and (head := self.remaining[0]).is_loose and head.id not in self.pending:
            self._entries.pop(self.remaining.popleft().id, None)
            self._skipped.add(head.id)
        return len(self.remaining) < before

    def diverge(self) -> None:
        """Lets the first pending call overtake the entries before its own. Without such a call, gives up all entries.

        Example: a semaphore admits another item first. A race after those items must still have the recorded winner.
        """
        if not self.remaining:
            self._with_entry.clear()
            return
        may_resume = not self.expected() and self._stalls < MAX_STALLS
        numbers = (call.entry.number for call in self.pending.values() if call.entry and may_resume)
        self._overtaken_until = min(numbers, default=math.inf)
        self.has_diverged = True
        self._stalls += 1
        while self.remaining and self.remaining[0].number < self._overtaken_until:
            if call := self.pending.get(self.remaining.popleft().id):
                self._ignore_counts(call)

    def _ignore_counts(self, call: C) -> None:
        if call.was_cancelled:
            call.entry = None
        elif call.entry:
            self._push(self._with_entry, call.entry.number, call)

    def _push(self, heap: list[tuple[int, int, C]], rank: int, call: C) -> None:
        heapq.heappush(heap, (rank, next(self._sequence), call))

    def _top(self, heap: list[tuple[int, int, C]]) -> C | None:
        while heap and heap[0][2].id not in self.pending:
            heapq.heappop(heap)
        return heap[0][2] if heap else None
