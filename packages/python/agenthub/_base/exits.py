"""Keeps `SystemExit` and `KeyboardInterrupt` of the program's code from ending an event loop."""

import asyncio
import concurrent.futures
import signal
import threading
from collections.abc import Awaitable, Callable
from typing import TypeVar

T = TypeVar("T")

EXITS = SystemExit, KeyboardInterrupt
"""asyncio ends its loop if a task raises one of these."""


class ContainedExit(BaseException):
    """Carries one of `EXITS` out of an asyncio task, as its cause."""


def may_be_ctrl_c(error: BaseException) -> bool:
    """Only Python's default signal handler is known to stop a program with nothing but this exception.

    That of `asyncio.run` has already cancelled the main task when it raises one.
    """
    return (
        isinstance(error, KeyboardInterrupt)
        and threading.current_thread() is threading.main_thread()
        and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    )


async def contained(start: Callable[[], Awaitable[T]]) -> T:
    """The coroutine for an asyncio task that runs code of the program. Read its outcome with `uncontained`."""
    try:
        return await start()
    except EXITS as error:
        if may_be_ctrl_c(error):
            raise
        raise ContainedExit from error


def uncontained(future: asyncio.Future[T] | concurrent.futures.Future[T]) -> T:
    """Like `future.result()`, but raises the original exception."""
    try:
        return future.result()
    except ContainedExit as carrier:
        error = original_of(carrier)
    raise error


def original_of(error: BaseException) -> BaseException:
    return (error.__cause__ or error) if isinstance(error, ContainedExit) else error
