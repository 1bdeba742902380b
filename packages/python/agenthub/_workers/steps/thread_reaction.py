"""Tells from the stacks of threads whether a handler is still reacting to an outcome."""

import concurrent.futures
import concurrent.futures.thread
import contextlib
import gc
import inspect
import sys
import threading
import traceback
from collections.abc import Iterable, Iterator
from types import FrameType

from agenthub._workers.steps.branches import Branch
from agenthub._workers.steps.call import Call

RACES = concurrent.futures.wait.__code__, concurrent.futures.as_completed.__code__
# These wait only until a new thread has a processor.
STARTS = "Thread.start", "ThreadPoolExecutor.submit"
JOINS = "Thread.join", "Thread._wait_for_tstate_lock"

_inspection = threading.Lock()


class ThreadReaction:
    """Lasts until the thread with the outcome, and the threads that wait for it, have ended or blocked."""

    def __init__(self, thread: threading.Thread, owner: Branch | None, pending: Iterable[Call]) -> None:
        """`owner` runs the function of the scope, and `pending` is a view of the scope's calls."""
        self._thread, self._owner, self._pending = thread, owner, pending
        with without_collection():
            self._work_item = work_item_of(top_frames().get(thread.ident))

    def has_next_work_item(self) -> bool:
        """Whether the current thread had the outcome, and its pool has since given it another function."""
        return (
            threading.current_thread() is self._thread and work_item_of(inspect.currentframe()) is not self._work_item
        )

    def is_running(self) -> bool:
        with without_collection():
            return self._is_running_in(top_frames())

    def _is_running_in(self, frames: dict[int | None, FrameType]) -> bool:
        frame = frames.get(self._thread.ident) if self._thread.is_alive() else None
        if frame and work_item_of(frame) is self._work_item and not is_blocked(frame):
            return True
        if isinstance(owner := self._owner, threading.Thread) and (frame := frames.get(owner.ident)):
            is_in_call = any(each.branch is owner and not each.is_subtask for each in self._pending)
            if not is_in_call and not is_blocked(frame):
                return True
        return any(is_leaving_race(each) for each in frames.values())


@contextlib.contextmanager
def without_collection() -> Iterator[None]:
    """A garbage collection in `top_frames` can deadlock Python 3.11: https://github.com/python/cpython/issues/106883."""
    with _inspection:
        was_enabled = gc.isenabled()
        gc.disable()
        try:
            yield
        finally:
            if was_enabled:
                gc.enable()


def top_frames() -> dict[int | None, FrameType]:
    return dict(sys._current_frames().items())  # noqa: SLF001 - documented despite its name.


def work_item_of(top: FrameType | None) -> FrameType | None:
    """The frame in which a thread pool calls its current function. The next function may belong to another task."""
    frames = (frame for frame, _ in traceback.walk_stack(top)) if top else ()
    pool = vars(concurrent.futures.thread)
    return next((each for each in frames if each.f_globals is pool and each.f_code.co_name == "run"), None)


def is_blocked(top: FrameType) -> bool:
    """Whether the thread waits for another thread. A notified thread only waits for a processor."""
    if top.f_code is not threading.Condition.wait.__code__:
        return top.f_code.co_qualname in JOINS
    if any(frame.f_code.co_qualname in STARTS for frame, _ in traceback.walk_stack(top)):
        return False
    variables = top.f_locals
    return variables.get("waiter") in getattr(variables.get("self"), "_waiters", ())


def is_leaving_race(top: FrameType) -> bool:
    """Whether `wait` or `as_completed` is about to return, as in a race inside a branch."""
    caller: FrameType | None = top
    while caller and caller.f_globals is vars(threading):
        caller = caller.f_back
    return caller is not None and caller.f_code in RACES and not is_blocked(top)
