"""Validates the requests of `useChat`, and derives the ids of their tasks. Pure."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal, TypedDict

from agenthub._base.digests import digest

CHAT_ID = re.compile(r"[A-Za-z0-9_-]{1,128}")
TURN_ID = re.compile(r"(chat-[0-9a-f]{32})-[0-9a-f]{32}")
EVENT_NUMBER = re.compile(r"[1-9][0-9]{0,8}")
SURROGATE = re.compile("[\ud800-\udfff]")

UiMessage = dict[str, Any]


class Message(TypedDict):
    """A message of a conversation, in the form that most model APIs accept."""

    role: Literal["user", "assistant"]
    content: str


@dataclass(frozen=True)
class Turn:
    """A message of the user that needs an answer. Everything except `user` comes from the browser."""

    user: str
    chat_id: str
    text: str
    """The text of the new message."""
    messages: list[Message]
    """The texts of the user and the assistant so far, ending with the new message."""


@dataclass(frozen=True)
class NewTurn:
    """A request to start a turn."""

    task_id: str
    unused_id: str | None
    """For an edit: an unused id, because an earlier version of the message may have had the same text."""
    conversation: str
    turn: Turn


class DecisionWithReason(TypedDict):
    approved: bool
    reason: str


Decision = bool | DecisionWithReason
"""Whether a tool call is approved. It is an object only if there is a reason."""


@dataclass(frozen=True)
class Continuation:
    """A request to continue a turn."""

    task_id: str
    decisions: Mapping[int, Decision]
    """Whether the user has approved, by the event number of the question."""


class Refusal(Exception):
    """An error response. The user may see its message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


def conversation_of(user: str, chat_id: object) -> str:
    """The context id and the serial key of a chat's tasks. No user can name the conversation of another one."""
    if not isinstance(chat_id, str) or not CHAT_ID.fullmatch(chat_id):
        raise Refusal(400, 'The chat id must have 1 to 128 letters, digits, "-" or "_".')
    return f"chat-{digest(user, chat_id)}"


def is_turn_of(conversation: str, task_id: str) -> bool:
    """Whether a task is a turn of the conversation. Sub-tasks have the same context id, but other ids."""
    match = TURN_ID.fullmatch(task_id)
    return match is not None and match[1] == conversation


def approval_id_of(task_id: str, question: int) -> str:
    """The id of an approval, which is unique among all messages."""
    return f"{task_id}:{question}"


def parse_post(user: str, body: object, nonce: str) -> NewTurn | Continuation:
    """Reads the JSON body of a POST. `nonce` is a random text. Raises Refusal."""
    if not isinstance(body, dict):
        raise Refusal(400, "The body must be a JSON object.")
    conversation = conversation_of(user, body.get("id"))
    if (trigger := body.get("trigger")) not in (None, "submit-message", "regenerate-message"):
        raise Refusal(400, '"trigger" must be "submit-message" or "regenerate-message".')
    if not isinstance(message_id := body.get("messageId"), str | None):
        raise Refusal(400, '"messageId" must be text.')
    messages = messages_in(body.get("messages"))
    last = messages[-1]
    named = next((each for each in reversed(messages) if each["id"] == message_id), None)

    version = ""
    if trigger == "regenerate-message":
        # A replaced answer is no longer among the messages, and its id identifies the regeneration. Without that id, a
        # repeated request can't be told from the next regeneration.
        version = message_id if message_id and not named else nonce
    elif (continued := named if named and named["role"] == "assistant" else last)["role"] == "assistant":
        return continuation_of(conversation, continued)
    text = new_text_of(last)
    turn = Turn(user, body["id"], text, plain_messages_of(messages))

    def task_id_of(each: str) -> str:
        return f"{conversation}-{digest(well_formed(last['id']), text, well_formed(each))}"

    unused_id = task_id_of(nonce) if message_id == last["id"] else None
    return NewTurn(task_id_of(version), unused_id, conversation, turn)


def messages_in(value: object) -> list[UiMessage]:
    if not isinstance(value, list) or not value:
        raise Refusal(400, '"messages" must be a list with at least one message.')
    for position, message in enumerate(value, 1):
        match message:
            case {"id": str(id), "role": str(), "parts": list(parts)} if id and all(map(is_part, parts)):
                pass
            case _:
                raise Refusal(400, f'Message {position} must have an "id", a "role" and valid "parts".')
    return value


def is_part(part: object) -> bool:
    return isinstance(part, dict) and (part.get("type") != "text" or isinstance(part.get("text"), str))


def new_text_of(message: UiMessage) -> str:
    if message["role"] != "user":
        raise Refusal(400, "The last message must be from the user.")
    if any(part.get("type") != "text" for part in message["parts"]):
        raise Refusal(400, "A message can contain only text.")
    if not (text := text_of(message)):
        raise Refusal(400, "The message is empty.")
    return text


def plain_messages_of(messages: list[UiMessage]) -> list[Message]:
    """Other roles are left out, so that a browser can't set the system prompt."""
    return [
        Message(role=each["role"], content=text)
        for each in messages
        if each["role"] in ("user", "assistant") and (text := text_of(each))
    ]


def text_of(message: UiMessage) -> str:
    texts = (part["text"] for part in message["parts"] if part.get("type") == "text" and part["text"])
    return well_formed("\n\n".join(texts))


def well_formed(text: str) -> str:
    """JSON can carry half of a character, which UTF-8 can't."""
    return SURROGATE.sub("\ufffd", text)


def continuation_of(conversation: str, message: UiMessage) -> Continuation:
    """Takes only the decisions from the browser. The tools and their arguments are those in the journal."""
    if not is_turn_of(conversation, task_id := message["id"]):
        raise Refusal(404, "This chat has no such answer.")
    approvals = (part.get("approval") for part in message["parts"] if part.get("state") == "approval-responded")
    return Continuation(task_id, dict(decision_in(task_id, each) for each in approvals))


def decision_in(task_id: str, approval: object) -> tuple[int, Decision]:
    match approval:
        case {"id": str(id), "approved": bool(approved), **others}:
            owner, _, number = id.partition(":")
            if owner == task_id and EVENT_NUMBER.fullmatch(number):
                if not isinstance(reason := others.get("reason"), str | None):
                    raise Refusal(400, 'The "reason" of an approval must be text.')
                return int(number), decision_of(approved, reason)
    raise Refusal(400, 'An approval must have the "id" of its request, and a boolean "approved".')


def decision_of(approved: bool, reason: object) -> Decision:
    """An empty reason counts as none."""
    if isinstance(reason, str) and reason:
        return DecisionWithReason(approved=approved, reason=well_formed(reason))
    return approved
