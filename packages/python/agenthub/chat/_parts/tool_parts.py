"""Converts between the part of a tool call and its chunks. Pure."""

from agenthub.chat._json import (
    ABSENT,
    Fields,
    as_string,
    defined,
    delta_between,
    get,
    is_equal,
    is_truthy,
    joined,
    pick,
    stringify,
)
from agenthub.chat._parts.message import Chunk, Part, tool_name_of

# A call passes these states in this order, up to one of the states `output-*`.
STATES = "input-streaming", "input-available", "approval-requested", "approval-responded"
CALL_FIELDS = "title", "toolMetadata", "providerExecuted"
REQUEST_FIELDS = "inputSchemaInput", "isAutomatic", "signature"
OUTCOME_FIELDS = "state", "output", "errorText", "preliminary", "resultProviderMetadata"
# A new state clears these fields.
CLEARED = dict.fromkeys(("output", "errorText", "preliminary", "rawInput", "inputEncoding"), ABSENT)


def is_tool_input(chunk: Chunk) -> bool:
    """Whether a chunk can begin a tool call."""
    is_input = chunk["type"] in ("tool-input-start", "tool-input-available", "tool-input-error")
    return is_input and isinstance(chunk.get("toolName"), str)


def with_tool_chunk(part: Part | None, chunk: Chunk) -> Part:
    """The part after a chunk."""
    known = part or {}
    if part is None or chunk["type"] == "tool-input-available":
        name, is_dynamic = get(chunk, "toolName"), is_truthy(chunk.get("dynamic"))
        known = known | (
            {"type": "dynamic-tool", "toolName": name} if is_dynamic else {"type": f"tool-{as_string(name)}"}
        )
    return defined(pick(chunk, "toolCallId") | known | change_by(chunk, part or {}))


def change_by(chunk: Chunk, part: Part) -> Fields:
    input, metadata = get(chunk, "input"), get(chunk, "providerMetadata")
    call = CLEARED | pick(chunk, *CALL_FIELDS)
    asked = call | {"input": input} | defined({"callProviderMetadata": metadata})
    ended = call | defined({"resultProviderMetadata": metadata})
    failed = ended | {"state": "output-error", "errorText": get(chunk, "errorText")}
    match chunk["type"]:
        case "tool-input-start":
            return asked | {"state": "input-streaming", "inputEncoding": get(chunk, "inputEncoding")}
        case "tool-input-delta":
            return {"rawInput": joined(raw_input_of(part), as_string(get(chunk, "inputTextDelta")))}
        case "tool-input-available":
            return asked | {"state": "input-available"}
        case "tool-input-error":
            return failed | {"input": input, "title": get(part, "title")}
        case "tool-approval-request":
            approval = {
                "id": get(chunk, "approvalId"),
                "descriptor": get(chunk, "approvalDescriptor"),
                "requestReason": get(chunk, "reason"),
            }
            return {"state": "approval-requested", "approval": defined(approval) | pick(chunk, *REQUEST_FIELDS)}
        case "tool-approval-response":
            approval = part.get("approval", {}) | pick(chunk, "approved", "reason")
            return {"state": "approval-responded", "approval": approval} | pick(chunk, "providerExecuted")
        case "tool-output-available":
            return ended | {"state": "output-available"} | pick(chunk, "output", "preliminary")
        case "tool-output-error":
            return failed
        case "tool-output-denied":
            return {"state": "output-denied"}
    return {}


def can_become(old: Part, new: Part) -> bool:
    """Whether chunks can turn a page's part into the other one."""
    if not is_same_call(old, new) or rank_of(new) < rank_of(old):
        return False
    if old.get("state") != "input-streaming":
        return is_equal(get(old, "input"), get(new, "input"))
    raw_input = new.get("rawInput")
    return not isinstance(raw_input, str) or delta_between(raw_input_of(old), raw_input) is not None


def is_same_call(one: Fields, other: Fields) -> bool:
    """Whether two parts or chunks have the same `toolCallId`."""
    return is_equal(get(one, "toolCallId"), get(other, "toolCallId"))


def tool_chunks(old: Part | None, new: Part) -> list[Chunk]:
    """The chunks that create a part, or that change a part for which `can_become` holds."""
    chunks = input_chunks(old, new) if old is None or old.get("state") == "input-streaming" else []
    has_new_approval = "approval" in new and not is_equal(get(old, "approval"), new["approval"])
    if has_new_approval:
        chunks += approval_chunks(new)
    if has_new_approval or not is_equal(pick(old or {}, *OUTCOME_FIELDS), pick(new, *OUTCOME_FIELDS)):
        chunks += outcome_chunks(new)
    return chunks


def rank_of(part: Part) -> int:
    return STATES.index(part["state"]) if part.get("state") in STATES else len(STATES)


def raw_input_of(part: Part | None) -> str:
    return text if isinstance(text := get(part, "rawInput"), str) else ""


def input_chunks(old: Part | None, new: Part) -> list[Chunk]:
    """A call that already has its outcome gets no `tool-input-available`, because `onToolCall` would run it again."""
    id, state, input = pick(new, "toolCallId"), new.get("state"), new.get("input")
    dynamic = {"dynamic": True} if new["type"] == "dynamic-tool" else {}
    named = defined({**id, "toolName": tool_name_of(new), **dynamic, **pick(new, *CALL_FIELDS)})
    call = named | defined({"providerMetadata": get(new, "callProviderMetadata")})
    start = [] if old else [{"type": "tool-input-start", **call, **pick(new, "inputEncoding")}]

    def delta(text: str | None) -> list[Chunk]:
        return [{"type": "tool-input-delta", **id, "inputTextDelta": text}] if text else []

    if state == "input-streaming":
        return start + delta(delta_between(raw_input_of(old), raw_input_of(new)))
    if state == "output-error":
        return [*start, {"type": "tool-input-error", **named, "input": input, **pick(new, "errorText")}]
    if state == "output-available" and old is None:
        return start + delta(stringify(input).decode() if "input" in new else None)
    return [{"type": "tool-input-available", **call, "input": input}]


def approval_chunks(part: Part) -> list[Chunk]:
    approval = part["approval"]
    id = defined({"approvalId": get(approval, "id")})
    details = defined({"approvalDescriptor": get(approval, "descriptor"), "reason": get(approval, "requestReason")})
    request = {"type": "tool-approval-request", **pick(part, "toolCallId"), **id, **details}
    request |= pick(approval, *REQUEST_FIELDS)
    if "approved" not in approval:
        return [request]
    return [request, {"type": "tool-approval-response", **id, **pick(approval, "approved", "reason")}]


def outcome_chunks(part: Part) -> list[Chunk]:
    state = part.get("state", "")
    if not state.startswith("output-"):
        return []
    chunk = {"type": f"tool-{state}", **pick(part, "toolCallId")}
    if state == "output-denied":
        return [chunk]
    fields = pick(part, "output", "preliminary", "errorText", "toolMetadata", "providerExecuted")
    return [chunk | fields | defined({"providerMetadata": get(part, "resultProviderMetadata")})]
