"""Shows the approvals of a task in its message. They are no output, so a new attempt does not discard them. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass

from agenthub.chat._decision import Decision, ToolCall, fields_of
from agenthub.chat._json import ABSENT, defined, get, is_equal, key_of
from agenthub.chat._parts.draft import Draft
from agenthub.chat._parts.message import Part, has_outcome, last_index
from agenthub.chat._parts.tool_parts import is_same_call

UNKNOWN_OUTCOME = "The tool call has failed, or its outcome is unknown."


@dataclass(frozen=True)
class Place:
    """Where a question belongs in the message."""

    index: int
    """The index of the call's part. If the message lacks that call, the index at which a part is inserted."""
    tool_call_id: object = ABSENT
    """The id of the call's part, if the message has one."""
    request_reason: object = ABSENT


@dataclass(eq=False)
class AskedApproval:
    """A question that wants a tool call approved."""

    id: str
    call: ToolCall
    is_of_subtask: bool
    is_for_user: bool
    """Whether the chat's user may answer."""
    place: Place
    decision: Decision | None = None


def place_of(draft: Draft, key: str | None) -> Place:
    """The place of the question with this `toolCallId`."""
    link = None if key is None else draft.links.get(key_of(key))
    if link is None or "toolCallId" not in link:
        return Place(len(draft.parts))
    index = last_index(draft.parts, lambda part: is_same_call(part, link))
    if index < 0 or has_outcome(draft.parts[index]):
        return Place(len(draft.parts))
    return Place(index, link["toolCallId"], get(link, "reason"))


def with_approvals(given: Sequence[Part], approvals: Sequence[AskedApproval], outcome: str | None) -> list[Part]:
    """The parts with their approvals. `outcome` is that of the task, once it has ended."""
    parts = list(given)
    for asked in approvals:
        index, id = asked.place.index, asked.place.tool_call_id
        if id is not ABSENT and index < len(parts) and is_equal(get(parts[index], "toolCallId"), id):
            parts[index] = decided(parts[index], asked, outcome)
    inserted = [asked for asked in approvals if asked.place.tool_call_id is ABSENT and asked.is_for_user]
    for asked in sorted(inserted, key=lambda each: each.place.index)[::-1]:
        call = asked.call
        part = {"type": f"tool-{call.tool}", "toolCallId": asked.id, "input": call.input, "providerExecuted": True}
        parts.insert(min(asked.place.index, len(given)), decided(part, asked, outcome))
    return parts


def decided(part: Part, asked: AskedApproval, outcome: str | None) -> Part:
    """An ended turn has no open call, because `useChat` would send its approval again and again."""
    request = defined({"id": asked.id, "requestReason": asked.place.request_reason})
    if asked.decision is None and outcome is None:
        return part | {"state": "approval-requested", "approval": request} if asked.is_for_user else part
    decision = fields_of(asked.decision or False)
    # The reason of a clerk may not be meant for the user.
    automatic = {"id": asked.id, "approved": decision["approved"], "isAutomatic": True}
    answered = part | {"approval": request | decision if asked.is_for_user else automatic}
    if not decision["approved"]:
        return answered | {"state": "output-denied"}
    if part.get("state", "").startswith("output-"):
        return answered
    if outcome is None:
        return answered | {"state": "approval-responded"}
    if outcome == "succeeded":
        return answered | {"state": "output-available", "output": None}
    return answered | {"state": "output-error", "errorText": UNKNOWN_OUTCOME}
