"""Opens and closes the resources of an app."""

import asyncio
import contextlib
import inspect
import signal
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager
from typing import TypeVar

from agenthub._base.logs import log

T = TypeVar("T")
Lifespan = Callable[[T], AbstractAsyncContextManager[object]]


def checked_lifespan(lifespan: Lifespan[T] | None) -> Lifespan[T] | None:
    if lifespan is None:
        return None
    bare_kinds = inspect.isasyncgenfunction, inspect.isgeneratorfunction, inspect.iscoroutinefunction
    if not callable(lifespan) or any(is_kind(lifespan) for is_kind in bare_kinds):
        raise TypeError(f"lifespan must be a function with `@contextlib.asynccontextmanager`, not {lifespan!r}")
    return lifespan


@contextlib.asynccontextmanager
async def opened(lifespan: Lifespan[T] | None, app: T) -> AsyncIterator[None]:
    """The lifespan does not get an exception of the block, which would skip the lines after a plain `yield`."""
    resources = contextlib.AsyncExitStack()
    if lifespan:
        await resources.enter_async_context(lifespan(app))
    try:
        yield
    finally:
        await resources.aclose()


async def wait_despite_cancellation(future: asyncio.Future[T]) -> None:
    """Delays a cancellation until the future is done. The caller reads its outcome.

    A task group in a lifespan cancels the waiting task when one of its jobs fails, and AnyIO's does so repeatedly.
    Obeying at once would close the resources under running handlers.
    """
    cancellation = None
    while not future.done():
        try:
            await asyncio.wait([future])
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation:
        raise cancellation


def stop_server() -> None:
    """Begins the graceful shutdown of the web server in this process. ASGI has no message for that."""
    # Without a handler, as under a test client, the signal would kill the process.
    if callable(signal.getsignal(signal.SIGTERM)):
        log.error("stopping the web server with SIGTERM, because its app has stopped")
        signal.raise_signal(signal.SIGTERM)
