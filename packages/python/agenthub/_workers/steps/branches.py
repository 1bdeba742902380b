"""The asyncio tasks and the threads in which a handler makes its calls."""

import asyncio
import gc
import inspect
import threading
from collections.abc import Iterator
from typing import Any

from agenthub._base.event_loops import running_loop

Branch = asyncio.Task[Any] | threading.Thread


def current_branch() -> Branch:
    loop = running_loop()
    return (loop and asyncio.current_task(loop)) or threading.current_thread()


def loop_of(branch: Branch | None) -> asyncio.AbstractEventLoop | None:
    """The loop of a task, unless that has stopped, as after `asyncio.run` in a thread."""
    if branch is None or isinstance(branch, threading.Thread):
        return None
    loop = branch.get_loop()
    return loop if loop.is_running() else None


def is_cancelling(branch: Branch) -> bool:
    return not isinstance(branch, threading.Thread) and branch.cancelling() > 0


def ignore_exception(branch: Branch) -> None:
    """Keeps asyncio from logging an exception that nobody reads. Called in the branch."""
    if not isinstance(branch, threading.Thread):
        branch.add_done_callback(lambda task: task.cancelled() or task.exception())


def timeouts_of(branch: Branch | None) -> Iterator[float]:
    """The seconds until each `asyncio.timeout`, `wait_for`, `wait` or `sleep` ends in which a task is waiting.

    asyncio has no list of them, but the suspended coroutines refer to them.
    """
    if not isinstance(branch, asyncio.Task):
        return
    coroutine = coroutine_in(branch.get_coro())
    while inspect.iscoroutine(coroutine):
        is_of_asyncio = coroutine.cr_code.co_filename == asyncio.wait.__code__.co_filename
        for each in gc.get_referents(coroutine):
            held: Any = each.__self__ if inspect.ismethod(each) else each
            is_timeout = isinstance(held, asyncio.Timeout) and "[active]" in repr(held)
            if (is_timeout or (is_of_asyncio and type(held).__name__ == "TimerHandle")) and (when := held.when()):
                yield when - branch.get_loop().time()
        coroutine = coroutine_in(coroutine.cr_await)


def coroutine_in(awaited: object) -> object:
    """A step is awaited through a wrapper around its coroutine."""
    if inspect.iscoroutine(awaited) or type(awaited).__name__ not in ("coroutine_wrapper", "PendingCall"):
        return awaited
    return next(filter(inspect.iscoroutine, gc.get_referents(awaited)), None)
