"""Emits the chunks of a generator or an async iterable that a handler or a step returns."""

import asyncio
import contextlib
import dataclasses
import inspect
from collections.abc import AsyncIterable, Awaitable, Callable, Generator, Mapping
from functools import partial
from typing import Any, Protocol, TypeGuard, TypeVar

from agenthub._base.futures import HubFuture
from agenthub._tasks.messages import Task


class Emitter(Protocol):
    """A job, or the run of its steps."""

    def emit(self, chunk: object) -> HubFuture[None]: ...


J = TypeVar("J", bound=Emitter)


def emitting(handler: Callable[[Task, J], Any]) -> Callable[[Task, J], object]:
    """Wraps a handler so that the chunks it returns are emitted. For async chunks, the wrapper returns a coroutine.

    None is skipped, because the streams of most models end with an empty delta.
    """
    if inspect.iscoroutinefunction(handler):
        # The handler is called late, so that a task that is cancelled before its start leaves no unawaited coroutine.
        return lambda task, job: emit_awaited(partial(handler, task, job), job)

    def handle(task: Task, job: J) -> object:
        returned = handler(task, job)
        if inspect.isgenerator(returned):
            return emit_all(returned, job)
        if inspect.iscoroutine(returned):
            return emit_awaited(lambda: returned, job)
        return emit_all_async(returned, job) if is_async_stream(returned) else returned

    return handle


def is_async(function: Callable[..., object]) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)


def is_async_stream(value: object) -> TypeGuard[AsyncIterable[object]]:
    """Whether the value is an async iterable, and neither data nor a file, whose iteration would split it into lines."""
    return (
        isinstance(value, AsyncIterable)
        and not isinstance(value, (Mapping, list, tuple))
        and not dataclasses.is_dataclass(value)
        and not any(hasattr(value, name) for name in ("model_dump", "tolist", "read"))
    )


async def emit_awaited(start: Callable[[], Awaitable[object]], job: Emitter) -> object:
    returned = await start()
    if inspect.isgenerator(returned):
        # In a thread, because the generator may block.
        return await asyncio.to_thread(emit_all, returned, job)
    if is_async_stream(returned):
        await emit_all_async(returned, job)
        return None
    return returned


def emit_all(chunks: Generator[object, Any, object], job: Emitter) -> object:
    with contextlib.closing(chunks):
        while True:
            try:
                chunk = next(chunks)
            except StopIteration as stop:
                return stop.value
            if chunk is not None:
                job.emit(chunk)


async def emit_all_async(stream: AsyncIterable[object], job: Emitter) -> None:
    chunks, end = aiter(stream), object()
    try:
        while (chunk := await anext(chunks, end)) is not end:
            if chunk is not None:
                await job.emit(chunk)
    finally:
        if close := getattr(chunks, "aclose", None):
            await close()
