"""Converts the items and the stream events of a response to chunks of output. Pure."""

from typing import Any

from agenthub.frameworks._shared import parts
from agenthub.frameworks._shared.parts import Blocks, Chunk, Part
from agenthub.frameworks.openai_agents._events import Json, json_of

REASONING_DELTAS = "response.reasoning_summary_text.delta", "response.reasoning_text.delta"
# The types of the calls that the worker runs or must approve, each with the field that has its input.
OWN_CALLS = {
    "function_call": "arguments",
    "custom_tool_call": "input",
    "shell_call": "action",
    "local_shell_call": "action",
    "apply_patch_call": "operation",
    "mcp_approval_request": "arguments",
}
INPUT_FIELDS = "action", "arguments", "code", "queries"
OUTPUT_FIELDS = "output", "outputs", "results"


def fields_of_item(item: Any) -> Json:
    return item if isinstance(item, dict) else json_of(item)


def call_part(item: Json) -> Part | None:
    if not (field := OWN_CALLS.get(item["type"])):
        return None
    given = parts.parsed(item.get(field) or "{}") if field == "arguments" else item.get(field)
    call_id, is_hosted = item.get("call_id") or item["id"], item["type"] == "mcp_approval_request"
    return parts.tool_input(call_id, name_of(item), given, by_provider=is_hosted)


def chunks_of_event(event: Any, blocks: Blocks, *, has_text: bool) -> list[Chunk]:
    """Without `has_text`, only the tools that the provider has run."""
    if event.type == "response.output_text.delta" and has_text:
        return blocks.text(event.delta)
    if event.type in REASONING_DELTAS and has_text:
        return blocks.reasoning(event.delta)
    if event.type == "response.reasoning_summary_part.done":
        return blocks.close("reasoning")
    if event.type != "response.output_item.done":
        return []
    item = json_of(event.item)
    if item["type"] == "message":
        return [*blocks.close("text"), *sources_of(item)] if has_text else []
    return blocks.close("reasoning") if item["type"] == "reasoning" else [*hosted_parts(item)]


def sources_of(message: Json) -> list[Part]:
    notes = (note for content in message.get("content") or () for note in content.get("annotations") or ())
    return parts.sources((each["url"], each.get("title")) for each in notes if each.get("url"))


def hosted_parts(item: Json) -> list[Part]:
    if item["type"] in OWN_CALLS or not item["type"].endswith("_call"):
        return []
    if item["type"] == "image_generation_call" and item.get("result"):
        return [parts.file(f"image/{item.get('output_format') or 'png'}", base64=item["result"])]
    approved = item.get("approval_request_id")
    call_id = approved or item.get("id") or item.get("call_id", "")
    given = {
        name: parts.parsed(item[name]) if name == "arguments" else item[name] for name in INPUT_FIELDS if name in item
    }
    output = next((item[name] for name in OUTPUT_FIELDS if item.get(name) is not None), {"status": item.get("status")})
    is_error = bool(item.get("error")) or item.get("status") == "failed"
    result = parts.tool_output(call_id, output, is_error=is_error, by_provider=True)
    call = parts.tool_input(call_id, name_of(item), given.get("arguments", given), by_provider=True)
    return [result] if approved else [call, result]


def name_of(item: Json) -> str:
    name: str = item.get("name") or item["type"].removesuffix("_call")
    return name
