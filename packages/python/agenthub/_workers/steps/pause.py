"""Gives a handler the time to react to one outcome before it gets the next."""

import asyncio
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial

from agenthub._base.event_loops import call_on_loop
from agenthub._steps import time_limits
from agenthub._workers.steps.thread_reaction import ThreadReaction


class Pause:
    """Lasts for some turns of an event loop or, for threads, until a time. Call its methods with the lock held."""

    def __init__(self, lock: AbstractContextManager[object], on_end: Callable[[], None]) -> None:
        self._lock = lock
        self._on_end = on_end
        self.loop: asyncio.AbstractEventLoop | None = None
        self.until = 0.0
        self._turns = 0
        self.reaction: ThreadReaction | None = None
        self._extensions = 0

    @property
    def is_on(self) -> bool:
        if self.loop and not self.loop.is_running():
            self.loop = None
        if self.until and self.until <= time.monotonic():
            is_extended = bool(
                self.reaction and self._extensions < time_limits.MAX_TURN_EXTENSIONS and self.reaction.is_running()
            )
            self._extensions += is_extended
            self.until = time.monotonic() + time_limits.TURN_EXTENSION_S if is_extended else 0.0
        return bool(self.loop or self.until)

    def begin(self, loop: asyncio.AbstractEventLoop | None, seconds: float) -> None:
        """`on_end` is called only after the turns of a loop."""
        self._turns = time_limits.LOOP_TURNS
        if not loop:
            self.until = max(self.until, time.monotonic() + seconds)
        elif loop is not self.loop:
            self.loop = loop
            call_on_loop(loop, partial(loop.call_soon, self._turn, loop))

    def note_call(self) -> None:
        """Ends the reaction of the current thread. If its branch has ended, other threads may still have to react."""
        if self.until and self.reaction and self.reaction.has_next_work_item():
            self.until = time.monotonic()
        else:
            self.until, self.reaction = 0.0, None

    def renew_extensions(self) -> None:
        """All pauses until the next call of this method share `time_limits.MAX_TURN_EXTENSIONS`."""
        self._extensions = 0

    def end(self) -> None:
        self.loop, self.until, self.reaction = None, 0.0, None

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
