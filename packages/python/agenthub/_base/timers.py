"""Many short timers on one thread."""

import heapq
import itertools
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from agenthub._base.event_loops import call_logged

# How long the idle thread is kept, in seconds.
IDLE_S = 10


@dataclass(slots=True)
class Timer:
    due: float
    """On the monotonic clock."""
    call: Callable[[], object] | None

    def cancel(self) -> None:
        """The call may still take place if it is due just now."""
        self.call = None


class Timers:
    def __init__(self) -> None:
        self._heap: list[tuple[float, int, Timer]] = []
        self._sequence = itertools.count()
        self._changed = threading.Condition()
        self._has_thread = False

    def at(self, due: float, call: Callable[[], object]) -> Timer:
        """Makes a call that does not block, at a time of the monotonic clock."""
        timer = Timer(due, call)
        with self._changed:
            heapq.heappush(self._heap, (due, next(self._sequence), timer))
            if not self._has_thread:
                threading.Thread(target=self._run, daemon=True).start()
                self._has_thread = True
            elif self._heap[0][2] is timer:
                self._changed.notify()
        return timer

    def _run(self) -> None:
        while timer := self._next():
            if call := timer.call:
                call_logged(call)

    def _next(self) -> Timer | None:
        with self._changed:
            while self._changed.wait_for(lambda: self._heap, IDLE_S):
                timer = self._heap[0][2]
                if not timer.call or (wait_s := timer.due - time.monotonic()) <= 0:
                    return heapq.heappop(self._heap)[2]
                self._changed.wait(wait_s)
            self._has_thread = False
            return None
