"""Converts messages to chunks of output. Pure."""

from collections.abc import Collection, Sequence
from typing import Any, cast

from langchain_core.messages import AIMessage, BaseMessage, ToolCall, ToolMessage

from agenthub.frameworks._shared import parts
from agenthub.frameworks._shared.parts import Blocks, Chunk, Part

# Keys in the metadata of a model call or a message in a graph: its own option `output`, and the ids of hidden calls.
OWN_OUTPUT = "agenthub_output"
HIDDEN_CALLS = "agenthub_hidden_calls"


def blocks_of(message: BaseMessage) -> list[dict[str, Any]]:
    return cast(list[dict[str, Any]], message.content_blocks)


def reasoning_of(message: BaseMessage) -> str:
    return "".join(each.get("reasoning") or "" for each in blocks_of(message) if each["type"] == "reasoning")


def content_chunks(blocks: Blocks, reasoning: str, text: str) -> list[Chunk]:
    return [*blocks.reasoning(reasoning), *blocks.text(text)]


def closing_parts(message: AIMessage, hidden: Collection[str | None] = ()) -> list[Part]:
    """What follows the text: the provider's tools, sources, files, the calls and the finish reason."""
    found: list[Part] = []
    hosted: set[str] = set()
    for block in blocks_of(message):
        match block:
            case {"type": "server_tool_call", "id": call_id, "name": name}:
                hosted.add(call_id)
                found.append(parts.tool_input(call_id, name, block.get("args", {}), by_provider=True))
            case {"type": "server_tool_result", "tool_call_id": call_id} if call_id in hosted:
                is_error = block.get("status") == "error"
                found.append(parts.tool_output(call_id, block.get("output"), is_error=is_error, by_provider=True))
            case {"type": "image" | "audio" | "video" | "file"} if block.get("url") or block.get("base64"):
                media_type = block.get("mime_type") or "application/octet-stream"
                found.append(parts.file(media_type, url=block.get("url"), base64=block.get("base64")))
    notes = (note for block in blocks_of(message) for note in block.get("annotations") or ())
    found += parts.sources((each["url"], each.get("title")) for each in notes if each.get("url"))
    found += call_parts(message, hidden)
    metadata = message.response_metadata
    details = metadata.get("incomplete_details") or {}
    reason = metadata.get("finish_reason") or metadata.get("stop_reason") or details.get("reason")
    return [*found, parts.finish(reason, has_calls=bool(message.tool_calls))]


def call_parts(message: AIMessage, hidden: Collection[str | None] = ()) -> list[Part]:
    calls = (each for each in message.tool_calls if each["id"] not in hidden)
    return [parts.tool_input(call_id, each["name"], each["args"]) for each in calls if (call_id := each["id"])]


def result_part(call_id: str, messages: Sequence[BaseMessage]) -> Part | None:
    """None if the call has no result yet. Some providers repeat their ids, so the last call with this id counts."""
    for message in reversed(messages):
        if isinstance(message, ToolMessage) and message.tool_call_id == call_id:
            content, is_error = message.content, message.status == "error"
            # LangChain writes the data that a tool returns as JSON.
            is_json = isinstance(content, str) and content.startswith(("{", "["))
            return parts.tool_output(call_id, parts.parsed(content) if is_json else content, is_error=is_error)
        if any(each["id"] == call_id for each in getattr(message, "tool_calls", ())):
            return None
    return parts.tool_output(call_id, None, is_error=True)


def open_calls(messages: list[Any]) -> list[ToolCall]:
    """The tool calls at the end of a conversation that have no result."""
    answered = set()
    for message in reversed(messages):
        if not isinstance(message, ToolMessage):
            return [call for call in getattr(message, "tool_calls", ()) if call["id"] not in answered]
        answered.add(message.tool_call_id)
    return []


def messages_in(values: object) -> list[BaseMessage]:
    """The messages in the fields of a state or an update."""
    fields = values.values() if isinstance(values, dict) else [values]
    items = [item for field in fields for item in (field if isinstance(field, list) else [field])]
    return [item for item in items if isinstance(item, BaseMessage)]
