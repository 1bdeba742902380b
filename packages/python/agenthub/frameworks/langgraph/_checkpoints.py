"""Keeps the writes of a checkpointer within a turn."""

import asyncio
import contextlib
import copy
import functools
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any

from langgraph.pregel import Pregel

Graph = Pregel[Any, Any, Any, Any]
Write = Callable[..., Coroutine[Any, Any, Any]]


@contextlib.asynccontextmanager
async def with_whole_writes(graph: Graph) -> AsyncIterator[Graph]:
    """A copy of the graph whose writes end before the block does, also after a cancellation.

    A cancelled graph may cut a write off, or write in the background while its caller closes the connection. With
    SQLite, the open transaction then locks the database for all other tasks.
    """
    pending: set[asyncio.Task[Any]] = set()
    has_ended = False

    def whole(write: Write) -> Write:
        @functools.wraps(write)
        async def run(*args: Any, **kwargs: Any) -> Any:
            if has_ended:
                raise asyncio.CancelledError
            pending.add(task := asyncio.create_task(write(*args, **kwargs)))
            task.add_done_callback(pending.discard)
            return await asyncio.shield(task)

        return run

    original: Any = graph.checkpointer

    @functools.wraps(original.aput_writes)
    async def put_writes(config: Any, writes: Any, *args: Any, **kwargs: Any) -> None:
        # LangGraph would take a failed or cancelled node for finished if that node has already written a file.
        if any(channel.startswith("__") and isinstance(value, BaseException) for channel, value in writes):
            writes = [(channel, value) for channel, value in writes if channel.startswith("__")]
        await original.aput_writes(config, writes, *args, **kwargs)

    checkpointer = copy.copy(original)
    checkpointer.aput, checkpointer.aput_writes = whole(original.aput), whole(put_writes)
    try:
        yield graph.copy({"checkpointer": checkpointer})
    finally:
        has_ended = True
        if pending:
            await asyncio.wait(pending)
