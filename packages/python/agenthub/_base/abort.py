"""The abort signal of a running task, and its propagation to the requests of the handler."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextvars import ContextVar
from typing import Any

from agenthub._base.futures import on_done


class Aborted(threading.Event):
    """Set when the result of a task is no longer wanted."""

    def __init__(self) -> None:
        super().__init__()
        # An ordered set. Whoever removes a callback calls it, so each runs once without a lock.
        self._callbacks: dict[Callable[[], object], bool] = {}
        self._has_ended = False
        self.task_id = ""
        """The id of the task, for log messages."""

    def on_set(self, callback: Callable[[], object]) -> None:
        """Calls `callback` once when the event is set, or at once if it is set already. It must not block.

        After the task's handler has returned, this has no effect.
        """
        if self._has_ended:
            return
        self._callbacks[callback] = True
        if self.is_set():
            self._call(callback)

    def cancels(self, future: Future[Any]) -> None:
        """Cancels the future when the event is set, unless the task's handler has already returned."""
        # A background task inherits the handler's context, and may go on to serve other tasks.
        if self._has_ended:
            return
        self.on_set(future.cancel)
        on_done(future, lambda done: self._callbacks.pop(done.cancel, False))

    def end(self) -> None:
        """Called when the handler has returned. Breaks the reference cycles that would keep its payload in memory."""
        self._has_ended = True
        self._callbacks.clear()

    def set(self) -> None:
        """Sets the event, and calls the callbacks in the order of their registration."""
        super().set()
        for callback in self._callbacks.copy():
            self._call(callback)

    def _call(self, callback: Callable[[], object]) -> None:
        if self._callbacks.pop(callback, False):
            callback()


current_abort: ContextVar[Aborted | None] = ContextVar("agenthub.current_abort", default=None)
"""The signal of the task whose handler is running. Requests made in this context are cancelled with it."""
