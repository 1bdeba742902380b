"""Calls functions on event loops from other threads, with one wake-up for many calls, and defers done callbacks."""

import asyncio
import contextlib
import threading
from collections.abc import Callable, Iterator
from functools import partial

from agenthub._base.exits import may_be_ctrl_c
from agenthub._base.logs import log

Calls = dict[asyncio.AbstractEventLoop, list[Callable[[], object]]]


class Collected(threading.local):
    """The calls that this thread has made within `OneWakeUp`."""

    calls: Calls | None = None
    callbacks: list[Callable[[], object]] | None = None
    deferred: list[Callable[[], object]] | None = None


class MustRun(partial[None]):
    """A call for `call_on_loop` that the waking thread makes itself if the loop is closed."""


collected = Collected()


def running_loop() -> asyncio.AbstractEventLoop | None:
    """The event loop that runs in this thread, if any."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def call_on_loop(loop: asyncio.AbstractEventLoop, call: Callable[[], object]) -> None:
    """Like `call_soon_threadsafe`, but drops the call if the loop is closed, unless it is a `MustRun`."""
    if (calls := collected.calls) is None:
        wake(loop, [call])
    else:
        calls.setdefault(loop, []).append(call)


def call_unlocked(callback: Callable[[], object]) -> None:
    """Calls a callback of the program at once or, within `OneWakeUp`, at its end.

    The callback may wait for an event loop, which needs the lock of the session whenever an async handler ends.
    """
    if collected.deferred is not None:
        collected.deferred.append(callback)
    elif collected.calls is None:
        call_logged(callback)
    elif collected.callbacks:
        collected.callbacks.append(callback)
    else:
        collected.callbacks = [callback]


@contextlib.contextmanager
def deferring_callbacks(in_thread: Callable[[Callable[[], None]], None]) -> Iterator[None]:
    """Moves the callbacks of `call_unlocked` to another thread, for a caller that can't give up the lock."""
    callbacks: list[Callable[[], object]] = []

    def call_all() -> None:
        for callback in callbacks:
            call_logged(callback)

    outer, collected.deferred = collected.deferred, callbacks
    try:
        yield
    finally:
        collected.deferred = outer
        if callbacks:
            in_thread(call_all)


class OneWakeUp:
    """A context manager that holds back this thread's `call_on_loop` until its end, and then wakes each loop once.

    A wake-up is a system call that gives up the GIL, so that the two threads would take turns for each task. Enter
    it before taking the lock of the session, so that the callbacks of `call_unlocked` run without that lock.
    """

    def __enter__(self) -> None:
        collected.calls = {}

    def __exit__(self, *_: object) -> None:
        calls, collected.calls = collected.calls or {}, None
        for loop, each in calls.items():
            wake(loop, each)
        if callbacks := collected.callbacks:
            collected.callbacks = None
            for callback in callbacks:
                call_logged(callback)


def call_logged(callback: Callable[[], object]) -> None:
    try:
        callback()
    except BaseException as error:  # Also `sys.exit()`: this thread may be the one that reads from the broker.
        if may_be_ctrl_c(error):
            raise
        log.exception("a done callback has failed")


def wake(loop: asyncio.AbstractEventLoop, calls: list[Callable[[], object]]) -> None:
    try:
        (loop.call_soon if running_loop() is loop else loop.call_soon_threadsafe)(run_all, loop, calls)
    except RuntimeError:  # The loop is closed.
        for call in calls:
            if isinstance(call, MustRun):
                call()


def run_all(loop: asyncio.AbstractEventLoop, calls: list[Callable[[], object]]) -> None:
    for call in calls:
        try:
            call()
        except Exception as error:  # noqa: BLE001 - the other calls must still run.
            loop.call_exception_handler({"message": f"Exception in callback {call!r}", "exception": error})
