"""Tells a whole Chat Completions stream from a cut one."""

import contextlib
import re
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any

import agents
import openai

from agenthub.frameworks._shared import note_chunk
from agenthub.frameworks.openai_agents._proxies import Proxy

DONE_LINE = re.compile(rb"[\r\n]data: ?\[DONE\]")


class CheckedChunks(Proxy):
    _has_ended: bool

    def __init__(self, chunks: object, on_reason: Callable[[str], None]) -> None:
        super().__init__(chunks, _has_ended=False, _on_reason=on_reason)
        if isinstance(chunks, openai.AsyncStream):
            # The client yields no chunk for `[DONE]`.
            vars(chunks.response)["aiter_bytes"] = partial(self._read_body, chunks.response.aiter_bytes)

    async def _read_body(self, read: Any, *args: object, **kwargs: object) -> AsyncIterator[bytes]:
        recent = b""
        async with contextlib.aclosing(read(*args, **kwargs)) as parts:
            async for part in parts:
                recent = recent[-len(DONE_LINE.pattern) :] + part
                self._has_ended |= bool(DONE_LINE.search(recent))
                yield part

    async def __aiter__(self) -> AsyncIterator[Any]:
        async for chunk in self.wrapped:
            note_chunk()
            # The usage follows the answer, also on servers that omit the reason.
            is_usage = not chunk.choices and getattr(chunk, "usage", None) is not None
            if reason := next(filter(None, (choice.finish_reason for choice in chunk.choices or ())), None):
                self._on_reason(reason)
            self._has_ended |= is_usage or bool(reason)
            yield chunk
        if not self._has_ended:
            raise agents.ModelBehaviorError(
                "the model's stream has ended without a finish reason: "
                "if the server never sends one, pass `requires_finish_reason=False` to the runner"
            ) from ConnectionError()
