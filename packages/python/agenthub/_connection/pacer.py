"""Lets the chunks of all tasks of a session share their frames."""

import math
import threading
import time
from collections.abc import Callable

from agenthub._base.timers import Timers

# The shortest interval between the frames that only continue output, in seconds.
INTERVAL_S = 0.02


class Pacer:
    """A model emits its tokens one by one, and a frame costs far more than a token. So held writes leave together."""

    def __init__(self, lock: threading.Condition) -> None:
        self._lock = lock
        self._timers = Timers()
        # An ordered set. A timer runs while it is not empty.
        self._held: dict[Callable[[], None], None] = {}
        self._sent_at = -math.inf

    def hold(self, send: Callable[[], None]) -> None:
        """Calls `send` at the end of the interval, or at once after a pause. Both calls are made with the lock held."""
        if not self._held:
            if (now := time.monotonic()) >= self._sent_at + INTERVAL_S:
                self._sent_at = now
                send()
                return
            self._timers.at(self._sent_at + INTERVAL_S, self._send_all)
        self._held[send] = None

    def _send_all(self) -> None:
        with self._lock:
            held, self._held, self._sent_at = self._held, {}, time.monotonic()
            for send in held:
                send()
