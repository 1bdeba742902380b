"""Tells a whole Chat Completions stream from a cut one."""

from collections.abc import AsyncIterator, Callable
from typing import Any

import agents

from agenthub.frameworks._shared.private_names import imported_class, require
from agenthub.frameworks._shared.stalls import note_chunk
from agenthub.frameworks._shared.stream_ends import StreamEnd, are_done
from agenthub.frameworks.openai_agents._finish_reasons import native_reason, note_reason
from agenthub.frameworks.openai_agents._proxies import Proxy

LITELLM_GOOGLE = "gemini", "vertex_ai_beta"


class CheckedChunks(Proxy):
    _has_ended: bool

    def __init__(self, ends: list[StreamEnd], on_reason: Callable[[str], None], chunks: object) -> None:
        super().__init__(chunks, _has_ended=False, _ends=ends, _on_reason=on_reason)

    async def __aiter__(self) -> AsyncIterator[Any]:
        async for chunk in self.wrapped:
            note_chunk()
            # The usage follows the answer, also on servers that omit the reason.
            is_usage = not chunk.choices and getattr(chunk, "usage", None) is not None
            if reason := next(filter(None, (choice.finish_reason for choice in chunk.choices or ())), None):
                self._on_reason(reason)
                if not self._ends:
                    received = getattr(self.wrapped, "received_finish_reason", None)
                    note_reason(native_reason(chunk.choices[0]) or received or reason)
            # A plain request to Google returns nothing of a blocked answer, which the SDK reports as this refusal.
            if reason == "content_filter" and getattr(self.wrapped, "custom_llm_provider", None) in LITELLM_GOOGLE:
                chunk.choices[0].delta.refusal = "Response withheld by the provider's content filter."
            self._has_ended |= is_usage or bool(reason)
            yield chunk
        if not ((self._has_ended and not is_invented(self.wrapped)) or are_done(self._ends)):
            raise agents.ModelBehaviorError(
                "the model's stream has ended without a finish reason: "
                "if the server never sends one, pass `requires_finish_reason=False` to the runner"
            ) from ConnectionError()


def is_invented(chunks: object) -> bool:
    """LiteLLM ends a cut stream with a finish reason and a usage of its own."""
    names = "received_finish_reason", "intermittent_finish_reason"
    if isinstance(chunks, imported_class("litellm", "litellm", "CustomStreamWrapper")):
        require("litellm", chunks, *names)
    return not any(getattr(chunks, name, True) for name in names)
