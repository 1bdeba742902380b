"""Finds the timers and the unordered loops around a call, of which asyncio and Python have no list."""

import asyncio
import gc
import inspect
import os
import threading
from collections.abc import Iterator
from types import CellType, CodeType
from typing import Any

from agenthub._workers.steps.branches import Branch

OWN_FOLDER = os.path.dirname(__file__)
SET_ITERATOR = type(iter(set[object]()))


def coroutines_of(branch: Branch | None) -> Iterator[Any]:
    """The coroutines in which a task is suspended, without those that run a step."""
    coroutine = coroutine_in(branch.get_coro()) if isinstance(branch, asyncio.Task) else None
    while inspect.iscoroutine(coroutine):
        if not coroutine.cr_code.co_filename.startswith(OWN_FOLDER):
            yield coroutine
        coroutine = coroutine_in(coroutine.cr_await)


def held_by(coroutines: Iterator[Any]) -> Iterator[tuple[CodeType, Any]]:
    """The variables, the context managers and the iterators of each coroutine."""
    for coroutine in coroutines:
        for each in gc.get_referents(coroutine):
            for held in gc.get_referents(each) if isinstance(each, CellType) else [each]:
                yield coroutine.cr_code, held.__self__ if inspect.ismethod(held) else held


def coroutine_in(awaited: object) -> object:
    """A step is awaited through a wrapper around its coroutine."""
    if type(awaited).__name__ not in ("coroutine_wrapper", "PendingCall"):
        return awaited
    return next(filter(inspect.iscoroutine, gc.get_referents(awaited)), None)


def is_timer(code: CodeType, held: object) -> bool:
    return type(held).__name__ == "TimerHandle" and code.co_filename == asyncio.wait.__code__.co_filename


def timeouts_of(branch: Branch | None, *, with_sleeps: bool = True) -> Iterator[float]:
    """The seconds until each `asyncio.timeout`, `wait_for`, `wait` or `sleep` ends in which a task is waiting."""
    if isinstance(branch, asyncio.Task):
        for code, held in held_by(coroutines_of(branch)):
            is_timeout = type(held) is asyncio.Timeout and "[active]" in repr(held)
            is_counted = is_timeout or (is_timer(code, held) and (with_sleeps or code is not asyncio.sleep.__code__))
            if is_counted and (when := held.when()):
                yield when - branch.get_loop().time()


def is_in_thread(branch: Branch | None) -> bool:
    """Whether the branch is a thread or awaits one, so that a cancellation does not stop its work."""
    codes = (each.cr_code for each in coroutines_of(branch))
    return isinstance(branch, threading.Thread) or asyncio.to_thread.__code__ in codes


def loops_over_set(branch: Branch) -> bool:
    """Whether a suspended task is in a loop whose order depends on addresses or on the hash seed."""
    sets = gc.get_referents(*(held for _, held in held_by(coroutines_of(branch)) if type(held) is SET_ITERATOR))
    return any(len(each) > 1 and not isinstance(next(iter(each)), int) for each in sets)


def is_in_as_completed(task: Branch) -> bool:
    """`asyncio.as_completed` starts coroutines in the order of a set. Only its callback shows that it has a task."""
    callbacks = repr(task).partition(" cb=[")[2]
    return "as_completed.<locals>" in callbacks or "_AsCompletedIterator" in callbacks
