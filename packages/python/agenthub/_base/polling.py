"""Polls many tasks within one budget of calls."""

import heapq
import itertools
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, auto

MIN_INTERVAL_S = 0.1
MAX_INTERVAL_S = 1.0
CALLS_PER_S = 200
MAX_THREADS = 8


class Polled(Enum):
    """What one poll has found."""

    CHANGED = auto()
    UNCHANGED = auto()
    FINISHED = auto()


@dataclass(order=True)
class Poll:
    """A scheduled call. An `interval_s` of 0 marks the first one."""

    due: float
    sequence: int
    interval_s: float = field(compare=False)
    call: Callable[[], Polled] = field(compare=False)


class Schedule:
    """Decides which poll runs when: the longest overdue first, so that all share the budget fairly."""

    def __init__(self) -> None:
        self._heap: list[Poll] = []
        self._sequence = itertools.count()
        self._next_slot = 0.0

    def add(self, call: Callable[[], Polled]) -> None:
        """Schedules a first poll. That is outside the budget: a resumed plan may ask for thousands of kept results."""
        heapq.heappush(self._heap, Poll(0, next(self._sequence), 0, call))

    def take(self, now: float) -> Poll | float | None:
        """The poll to run now, or the seconds until there is one, or None if nothing is scheduled."""
        if not self._heap:
            return None
        if self._heap[0].interval_s:
            if (wait_s := max(self._heap[0].due, self._next_slot) - now) > 0:
                return wait_s
            self._next_slot = now + 1 / CALLS_PER_S
        return heapq.heappop(self._heap)

    def done(self, poll: Poll, found: Polled, now: float) -> None:
        """Schedules the next poll: soon after a change, and with exponential backoff otherwise."""
        if found is not Polled.FINISHED:
            backoff_s = 0 if found is Polled.CHANGED else 2 * poll.interval_s
            interval_s = min(max(backoff_s, MIN_INTERVAL_S), MAX_INTERVAL_S)
            heapq.heappush(self._heap, Poll(now + interval_s, next(self._sequence), interval_s, poll.call))


class Poller:
    """Runs a `Schedule` in a few threads, which exist only while there is something to poll."""

    def __init__(self) -> None:
        self._schedule = Schedule()
        self._changed = threading.Condition()
        self._threads = 0

    def add(self, call: Callable[[], Polled]) -> None:
        """Calls `call` until it returns `FINISHED`."""
        with self._changed:
            self._schedule.add(call)
            self._changed.notify()
            if self._threads < MAX_THREADS:
                threading.Thread(target=self._run, daemon=True).start()
                self._threads += 1

    def _run(self) -> None:
        while poll := self._next():
            found = poll.call()
            with self._changed:
                self._schedule.done(poll, found, time.monotonic())

    def _next(self) -> Poll | None:
        with self._changed:
            while isinstance(taken := self._schedule.take(time.monotonic()), float):
                self._changed.wait(taken)
            if taken is None:
                self._threads -= 1
            return taken
