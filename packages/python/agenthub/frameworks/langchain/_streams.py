"""Tells a whole stream from a cut one, and makes its message equal to that of a plain request."""

import functools
from typing import Any

from langchain_core.exceptions import OutputParserException
from langchain_core.messages import AIMessage, AIMessageChunk
from langchain_core.messages.ai import UsageMetadata, add_usage
from langchain_core.output_parsers.openai_tools import make_invalid_tool_call, parse_tool_call

from agenthub.frameworks._shared.stream_ends import are_done, watch_next_streams
from agenthub.frameworks.langchain._metadata import complete_metadata

GOOGLE = "google_genai", "google_vertexai"
# Their streams end with one of these fields. LangChain checks that only in part. It does check Bedrock's streams.
CHECKED_PROVIDERS = "openai", "azure", "anthropic", *GOOGLE
END_FIELDS = "finish_reason", "stop_reason", "status"
GOOGLE_BLOCKS = "SAFETY", "PROHIBITED_CONTENT", "BLOCKLIST", "RECITATION", "SPII"


class Stream:
    """Create it before the request. It has no chunks if the model does not stream."""

    def __init__(self, provider: str = "") -> None:
        self._provider, self._ends = provider, watch_next_streams()
        self.chunks: list[AIMessageChunk] = []

    def is_cut(self) -> bool:
        """LangChain appends an empty last chunk to a stream that has none, also to one that was cut."""
        last = self.chunks[-1]
        if not last.chunk_position or last.response_metadata:
            return False
        if self._ends and (are_done(self._ends) or (len(self.chunks) > 2 and is_only_usage(self.chunks[-2]))):
            return False
        # Gemini sends its usage in every chunk, but a gateway may send it only at the end.
        has_early_usage = len(self.chunks) <= 2 or any(each.usage_metadata for each in self.chunks[:-2])
        if self._provider in GOOGLE and self.usage() and not has_early_usage:
            return False
        is_checked = bool(self._ends) or self._provider.partition("-")[0] in CHECKED_PROVIDERS
        return is_checked and not any(has_finish(each.response_metadata) for each in reversed(self.chunks))

    def usage(self) -> UsageMetadata | None:
        counts = [each.usage_metadata for each in self.chunks if each.usage_metadata]
        return functools.reduce(add_usage, counts) if counts else None

    def is_withdrawn(self, message: AIMessage) -> bool:
        """A plain request to Google returns nothing of an answer that a filter has stopped."""
        return self._provider in GOOGLE and message.response_metadata.get("finish_reason") in GOOGLE_BLOCKS

    def complete(self, message: AIMessage) -> None:
        if refusal := "".join(each.refusal for each in self._ends):
            message.additional_kwargs["refusal"] = refusal
        complete_metadata(message)
        if message.tool_calls:
            self._reject_partial_calls(message)

    def _reject_partial_calls(self, message: AIMessage) -> None:
        """LangChain completes a stream's JSON. So a token limit could turn `{"euros": 400}` into `{"euros": 4}`."""
        merged = AIMessageChunk(content="") + [each for each in self.chunks if each.tool_call_chunks]
        for piece in merged.tool_call_chunks:
            raw = {"id": piece["id"], "function": {"name": piece["name"], "arguments": piece["args"]}}
            try:
                parse_tool_call(raw)
            except OutputParserException as error:
                if partial := [each for each in message.tool_calls if each["id"] == piece["id"]]:
                    message.tool_calls.remove(partial[-1])
                    message.invalid_tool_calls.append(make_invalid_tool_call(raw, str(error)))


def has_finish(metadata: dict[str, Any]) -> bool:
    is_prompt_blocked = (metadata.get("prompt_feedback") or {}).get("block_reason") or metadata.get("is_blocked")
    return bool(is_prompt_blocked) or any(metadata.get(each) not in (None, "in_progress") for each in END_FIELDS)


def is_only_usage(chunk: AIMessageChunk) -> bool:
    """Some servers add the usage to every chunk. Only a chunk without a choice lacks the provider's name."""
    return bool(chunk.usage_metadata) and not chunk.text and "model_provider" not in chunk.response_metadata
