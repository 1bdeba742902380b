"""Keeps the writes of a checkpointer within a turn, and stores the text of each node with its writes."""

import asyncio
import contextlib
import copy
import functools
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any

from langchain_core.messages import AIMessage
from langgraph.checkpoint.base import CheckpointTuple
from langgraph.pregel import Pregel

from agenthub.frameworks.langchain._texts import NodeTexts

Graph = Pregel[Any, Any, Any, Any]
Write = Callable[..., Coroutine[Any, Any, Any]]

# LangGraph ignores the value in this channel. For a channel of our own, each reader of the thread would log a warning.
TEXT_CHANNEL = "__no_writes__"
CHANGES = TEXT_CHANNEL, False


@contextlib.asynccontextmanager
async def with_whole_writes(
    graph: Graph, node_texts: NodeTexts, has_changes: Callable[[], bool]
) -> AsyncIterator[Graph]:
    """A copy of the graph whose writes end before the block does, also after a cancellation.

    A cancelled graph may cut a write off, or write in the background while its caller closes the connection. With
    SQLite, the open transaction then locks the database for all other tasks. `has_changes` says whether the running step
    has changed something in memory that only its record can restore.
    """
    pending: set[asyncio.Task[Any]] = set()
    has_ended = False

    def whole(write: Write, *, is_ordered: bool = False) -> Write:
        @functools.wraps(write)
        async def run(*args: Any, **kwargs: Any) -> Any:
            if is_ordered and pending:
                await asyncio.wait(pending)
            if has_ended:
                raise asyncio.CancelledError
            pending.add(task := asyncio.create_task(write(*args, **kwargs)))
            task.add_done_callback(pending.discard)
            return await asyncio.shield(task)

        return run

    original: Any = graph.checkpointer

    @functools.wraps(original.aput_writes)
    async def put_writes(config: Any, writes: Any, task_id: str, *args: Any, **kwargs: Any) -> None:
        texts = [
            [each.began_s, each.message_id, "".join(each.parts), *filter(None, ["".join(each.reasoning)])]
            for each in node_texts.pop(task_id, ())
            if any(each.parts) or any(each.reasoning)
        ]
        # LangGraph would take a failed or cancelled node for finished if that node has already written a file.
        if any(channel.startswith("__") and isinstance(value, BaseException) for channel, value in writes):
            writes = [(channel, value) for channel, value in writes if channel.startswith("__")]
        elif all(channel != "__interrupt__" for channel, _ in writes):
            writes = [*writes, *[(TEXT_CHANNEL, texts)] * bool(texts), *[CHANGES] * has_changes()]
        await original.aput_writes(config, writes, task_id, *args, **kwargs)

    checkpointer = copy.copy(original)
    # A checkpoint must not be stored before the text of its nodes.
    checkpointer.aput, checkpointer.aput_writes = whole(original.aput, is_ordered=True), whole(put_writes)
    try:
        yield graph.copy({"checkpointer": checkpointer})
    finally:
        has_ended = True
        if pending:
            await asyncio.wait(pending)


def responses_in(saved: CheckpointTuple) -> list[AIMessage]:
    """The text that the finished nodes after a checkpoint have streamed, in the order of their model calls."""
    stored = [value for _, channel, value in saved.pending_writes or () if channel == TEXT_CHANNEL and value]
    return [response_of(*each[1:]) for each in sorted(each for texts in stored for each in texts)]


def has_changes_in(saved: CheckpointTuple | None) -> bool:
    """Whether a node after the checkpoint has finished while its step had changes in memory."""
    writes = (saved and saved.pending_writes) or ()
    return any(channel == TEXT_CHANNEL and value is False for _, channel, value in writes)


def response_of(message_id: str, text: str, reasoning: str = "") -> AIMessage:
    blocks: list[Any] = [{"type": "reasoning", "reasoning": reasoning}, {"type": "text", "text": text}]
    return AIMessage(blocks if reasoning else text, id=message_id)
