"""A future for both threads and asyncio."""

import asyncio
from collections.abc import Callable, Generator
from concurrent.futures import CancelledError, Future
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

from agenthub._base.event_loops import call_on_loop, call_unlocked, running_loop

T = TypeVar("T")

on_done = Future.add_done_callback
"""Adds a callback of the SDK to a future. The callback may run under the lock of the session, so it must not block."""


class HubFuture(Future[T]):
    """A `concurrent.futures.Future` that can also be awaited, and passed to `asyncio.wait`."""

    # Returns the likely cause of a timeout, or ''.
    _timeout_cause: Callable[[], str] | None = None
    # Created on demand, because most futures have no callback of the program.
    _callbacks: "Callbacks | None" = None

    def result(self, timeout: float | None = None) -> T:
        """Waits for the value. A TimeoutError names its cause if a proxy has cut the session in the meantime."""
        try:
            return super().result(timeout)
        except TimeoutError:
            if self._timeout_cause and (cause := self._timeout_cause()):
                raise TimeoutError(f"the broker has not acknowledged the task ({cause})") from None
            raise

    def __await__(self) -> Generator[Any, None, T]:
        try:
            yield from until_done(self)
        except asyncio.CancelledError:
            self.cancel()
            raise
        try:
            return super().result()
        except CancelledError as error:
            raise asyncio.CancelledError(*error.args) from None

    def add_done_callback(self, fn: Callable[[Future[T]], object]) -> None:
        """Calls `fn(future)` when the future is done, in the thread that completes it."""
        callback = Callback(fn, running_loop() if is_callback_of_asyncio_wait(fn) else None)
        if not callback.loop:
            self._expect_blocking_callback()
        # `setdefault` is atomic, so several threads get the same object.
        callbacks = vars(self).setdefault("_callbacks", created := Callbacks())
        callbacks.add(callback)
        if callbacks is created:
            on_done(self, callbacks.run_all)
        elif self.done():
            callbacks.run(callback, self)

    def remove_done_callback(self, fn: Callable[[Future[T]], object]) -> int:
        """Removes a callback that has not run yet, and returns how often it was registered."""
        return self._callbacks.remove(fn) if self._callbacks else 0

    def _expect_blocking_callback(self) -> None:
        """Hook that is called before a callback of the program is added."""


def until_done(future: Future[Any]) -> Generator[Any, None, None]:
    """For `__await__`. Like `asyncio.wrap_future`, which would wake the loop once for each future."""
    loop = asyncio.get_running_loop()
    waiter = loop.create_future()
    on_done(future, lambda _: call_on_loop(loop, partial(release, waiter)))
    yield from waiter


def running_future() -> HubFuture[Any]:
    """A future that can't be cancelled, for an operation that can't be undone."""
    future: HubFuture[Any] = HubFuture()
    future.set_running_or_notify_cancel()
    return future


def is_callback_of_asyncio_wait(function: object) -> bool:
    """The only place that depends on how asyncio is implemented; tests/unit/test_futures.py checks each Python.

    `asyncio.wait` does not wrap its arguments, and its callback is not thread-safe. Other callbacks must not move to
    the event loop, because the loop may be blocked or closed when the future completes.
    """
    return getattr(function, "__module__", None) == asyncio.wait.__module__


@dataclass(eq=False, slots=True)
class Callback:
    """A done callback of the program."""

    function: Callable[[Any], object]
    loop: asyncio.AbstractEventLoop | None
    """The event loop on which the function must run, if any."""


class Callbacks:
    """The program's callbacks of one future. `Future` has no public way to remove a callback from its own list."""

    def __init__(self) -> None:
        # An ordered set. The thread that removes a callback calls it, so each runs once without a lock.
        self._waiting: dict[Callback, bool] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, callback: Callback) -> None:
        self._waiting[callback] = True

    def remove(self, function: object) -> int:
        return sum(self._waiting.pop(each, False) for each in self._waiting.copy() if each.function == function)

    def run_all(self, future: Future[Any]) -> None:
        for callback in self._waiting.copy():
            self.run(callback, future)

    def run(self, callback: Callback, future: Future[Any]) -> None:
        if not self._waiting.pop(callback, False):
            return
        if callback.loop:
            call_on_loop(callback.loop, partial(callback.function, future))
        else:
            call_unlocked(partial(callback.function, future))


def release(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)
