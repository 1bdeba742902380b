"""Gives a handler the time to react to one outcome before it gets the next."""

import asyncio
import threading
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial

from agenthub._base.event_loops import call_on_loop
from agenthub._workers.steps.inspection import is_held_up

LOOP_TURNS = 20
# A thread's pause is extended by so many seconds, at most so often, while the thread waits for a processor.
EXTENSION_S = 0.01
MAX_EXTENSIONS = 200


class Pause:
    """Lasts for some turns of an event loop or, for threads, until a time. Call its methods with the lock held."""

    def __init__(self, lock: AbstractContextManager[object], on_end: Callable[[], None]) -> None:
        self._lock = lock
        self._on_end = on_end
        self.loop: asyncio.AbstractEventLoop | None = None
        self.until = 0.0
        self._turns = 0
        self._thread: threading.Thread | None = None
        self._extensions = 0

    @property
    def is_on(self) -> bool:
        if self.loop and not self.loop.is_running():
            self.loop = None
        if self.until and self.until <= time.monotonic():
            self._extensions -= 1
            is_extended = self._thread and self._extensions >= 0 and is_held_up(self._thread)
            self.until = time.monotonic() + EXTENSION_S if is_extended else 0.0
        return bool(self.loop or self.until)

    def begin(self, loop: asyncio.AbstractEventLoop | None, seconds: float) -> None:
        """`on_end` is called only after the turns of a loop."""
        self._turns = LOOP_TURNS
        if not loop:
            self.until = max(self.until, time.monotonic() + seconds)
        elif loop is not self.loop:
            self.loop = loop
            call_on_loop(loop, partial(loop.call_soon, self._turn, loop))

    def watch(self, branch: object) -> None:
        """Names the branch that has got the outcome. On a busy machine, its time may pass before it has run."""
        self._thread, self._extensions = branch if isinstance(branch, threading.Thread) else None, MAX_EXTENSIONS

    def end(self) -> None:
        self.loop, self.until, self._thread = None, 0.0, None

    def _turn(self, loop: asyncio.AbstractEventLoop) -> None:
        if loop is not self.loop:
            return
        self._turns -= 1
        # Only a shortcut: if asyncio's own loop has no other callback, the handler has blocked.
        if self._turns > 0 and getattr(loop, "_ready", True):
            loop.call_soon(self._turn, loop)
            return
        with self._lock:
            self.loop = None
            self._on_end()
