"""Validates the requests of `useChat`, and derives the ids of their tasks. Pure."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from agenthub._base.digests import digest
from agenthub._payloads.values import well_formed
from agenthub.chat._decision import Decision, decision_of
from agenthub.chat._json import Fields, pick
from agenthub.chat._parts.message import Part, UiMessage, has_outcome, is_tool, last_index
from agenthub.chat._reply import NO_SUCH_ANSWER
from agenthub.chat._turn import Turn, text_of, turn_of

CHAT_ID = re.compile(r"[A-Za-z0-9_-]{1,128}")
TURN_ID = re.compile(r"(chat-[0-9a-f]{32})-[0-9a-f]{32}")
APPROVAL_ID = re.compile(r"(chat-[0-9a-f]{32}-[0-9a-f]{32}):([1-9][0-9]{0,8})")
# A worker must not read its own files for a browser.
FILE_URL = re.compile(r"(data|https?):", re.IGNORECASE | re.ASCII)


@dataclass(frozen=True)
class NewTurn:
    """A request to start a turn."""

    task_id: str
    unused_id: str | None
    """For an edit: an unused id, because an earlier version of the message may have had the same text."""
    conversation: str
    replaces: bool
    """Whether it is an edit or a regeneration, which never waits for the turn that it replaces."""
    turn: Turn
    is_ambiguous: bool = False
    """Whether the page sends the same request for a regeneration, so that only an unfinished turn is a repeat."""


@dataclass(frozen=True)
class Continuation:
    """A request to continue an answer."""

    task_id: str | None
    """None if the answer has an id of the app, and no decision."""
    decisions: Mapping[int, Decision]
    """Whether the user has approved, by the event number of the question."""
    conversation: str
    shown: UiMessage
    """The page's copy of the answer."""
    turn: Turn
    """Has the messages before the answer."""


class Refusal(Exception):
    """An error response. The user may see its message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


def id_of(*texts: str) -> str:
    """The hash of texts from JSON, which can carry half of a character."""
    return digest(*map(well_formed, texts))


def conversation_of(user: str, chat_id: object) -> str:
    """The context id and the serial key of a chat's tasks. No user can name the conversation of another one."""
    if not isinstance(chat_id, str) or not CHAT_ID.fullmatch(chat_id):
        raise Refusal(400, 'The chat id must have 1 to 128 letters, digits, "-" or "_".')
    return f"chat-{id_of(user, chat_id)}"


def is_turn_of(conversation: str, task_id: str) -> bool:
    """Whether a task is a turn of the conversation. Sub-tasks have the same context id, but other ids."""
    match = TURN_ID.fullmatch(task_id)
    return match is not None and match[1] == conversation


def approval_id_of(task_id: str, question: int) -> str:
    """The id of an approval, which is unique among all messages."""
    return f"{task_id}:{question}"


def parse_post(user: str, given: object, nonce: str, *, has_parts: bool = False) -> NewTurn | Continuation:
    """Reads the JSON body of a POST. `nonce` is a random text. Raises Refusal."""
    if not isinstance(given, dict):
        raise Refusal(400, "The body must be a JSON object.")
    conversation = conversation_of(user, given.get("id"))
    if (trigger := given.get("trigger")) not in (None, "submit-message", "regenerate-message"):
        raise Refusal(400, '"trigger" must be "submit-message" or "regenerate-message".')
    if not isinstance(message_id := given.get("messageId"), str | None):
        raise Refusal(400, '"messageId" must be text.')
    is_regeneration = trigger == "regenerate-message"
    messages, body = split_body(given, may_be_empty=has_parts and is_regeneration)

    def turn_with(some: list[UiMessage]) -> Turn:
        return turn_of(user, given["id"], cleaned(some), body)

    named = last_index(messages, lambda each: each["id"] == message_id)
    shown = named if named >= 0 and messages[named]["role"] == "assistant" else len(messages) - 1
    if not is_regeneration and messages[shown]["role"] == "assistant":
        task_id, decisions = decisions_in(conversation, messages[shown], has_parts)
        return Continuation(task_id, decisions, conversation, messages[shown], turn_with(messages[:shown]))
    last_id, content = (messages[-1]["id"], content_of(messages[-1], has_parts)) if messages else ("", "")

    def task_id_of(version: str) -> str:
        return f"{conversation}-{id_of(last_id, content, version)}"

    # A replaced answer is no longer among the messages, and its id identifies the regeneration. Without that id, a
    # repeated request can't be told from the next regeneration.
    replaced = message_id if message_id and named < 0 else nonce
    is_edit = bool(messages) and message_id == last_id
    is_ambiguous = trigger is None and given.get("messages") is None
    return NewTurn(
        task_id=task_id_of(replaced if is_regeneration else ""),
        unused_id=task_id_of(nonce) if is_edit or is_ambiguous else None,
        conversation=conversation,
        replaces=is_edit or is_regeneration,
        turn=turn_with(messages),
        is_ambiguous=is_ambiguous,
    )


def split_body(given: Fields, *, may_be_empty: bool) -> tuple[list[UiMessage], Fields]:
    """An app that stores its chats sends only the newest message, and for a regeneration maybe none."""
    name, listed = "messages", given.get("messages")
    if listed is None:
        name, listed = ("message", [given["message"]]) if isinstance(given.get("message"), dict) else (name, [])
    if not isinstance(listed, list) or not (listed or may_be_empty):
        raise Refusal(400, '"messages" must be a list with at least one message.')
    messages = [message_in(each, position) for position, each in enumerate(listed, 1)]
    return messages, {field: value for field, value in given.items() if field != name}


def message_in(value: Fields, position: int) -> UiMessage:
    match value:
        case {"id": str(id), "role": str(), "parts": list(parts)} if id and all(map(is_part, parts)):
            return pick(value, "id", "role", "metadata") | {"parts": list(map(typed, parts))}
    raise Refusal(400, f'Message {position} must have an "id", a "role" and valid "parts".')


def is_part(part: object) -> bool:
    return isinstance(part, dict) and (part.get("type") != "text" or isinstance(part.get("text"), str))


def typed(part: Fields) -> Part:
    return part if isinstance(part.get("type"), str) else part | {"type": ""}


def content_of(message: UiMessage, has_parts: bool) -> str:
    """Validates the new message, and returns a text that differs for other content."""
    if message["role"] != "user":
        raise Refusal(400, "The last message must be from the user.")
    others = [part for part in message["parts"] if part["type"] != "text"]
    if others and not has_parts:
        raise Refusal(400, "A message can contain only text.")
    if not all(map(is_of_user, others)):
        raise Refusal(400, "A message can contain only text, data, and files with a data or HTTP URL.")
    names = [id_of(part["type"], as_text(part.get("id")), as_text(part.get("url"))) for part in others]
    if not (content := "\0".join([text_of(message), *names])):
        raise Refusal(400, "The message is empty.")
    return content


def as_text(value: object) -> str:
    return value if isinstance(value, str) else ""


def cleaned(messages: list[UiMessage]) -> list[UiMessage]:
    """Other roles are left out, so that a browser can't set the system prompt."""
    accepts = {"user": is_of_user, "assistant": is_of_assistant}
    return [
        each | {"parts": list(filter(accepts[each["role"]], each["parts"]))}
        for each in messages
        if each["role"] in accepts
    ]


def is_of_user(part: Part) -> bool:
    type: str = part["type"]
    return type == "text" or type.startswith("data-") or (type == "file" and is_safe_file(part))


def is_of_assistant(part: Part) -> bool:
    """A call without an outcome is left out: a forged approval would run its tool, and models refuse an open call."""
    if is_tool(part):
        return has_outcome(part) and is_of_model(part)
    return is_safe_file(part) if part["type"].endswith("file") else part["type"] not in ("", "steering-message")


def is_of_model(part: Part) -> bool:
    """False for a part that only shows the approval of a call that is not in the message."""
    return not APPROVAL_ID.fullmatch(as_text(part.get("toolCallId")))


def is_safe_file(part: Part) -> bool:
    url = part.get("url")
    is_of_provider = url == "" and isinstance(part.get("providerReference"), dict)
    return isinstance(part.get("mediaType"), str) and (bool(FILE_URL.match(as_text(url))) or is_of_provider)


def decisions_in(conversation: str, message: UiMessage, has_parts: bool) -> tuple[str | None, dict[int, Decision]]:
    """Takes only the decisions from the browser. The tools and their arguments are those in the journal."""
    task_id = None if has_parts and not TURN_ID.fullmatch(message["id"]) else message["id"]
    if task_id is not None and not is_turn_of(conversation, task_id):
        raise Refusal(404, NO_SUCH_ANSWER)
    decisions: dict[int, Decision] = {}
    for part in message["parts"]:
        if part.get("state") != "approval-responded":
            continue
        approval = part["approval"] if isinstance(part.get("approval"), dict) else {}
        asked = APPROVAL_ID.fullmatch(as_text(approval.get("id")))
        if not isinstance(approved := approval.get("approved"), bool) or not (
            has_parts or asked and asked[1] == task_id
        ):
            raise Refusal(400, 'An approval must have the "id" of its request, and a boolean "approved".')
        if not isinstance(reason := approval.get("reason"), str | None):
            raise Refusal(400, 'The "reason" of an approval must be text.')
        # The AI SDK has its own approvals, which are no questions.
        if not asked:
            continue
        if not is_turn_of(conversation, asked[1]):
            raise Refusal(404, NO_SUCH_ANSWER)
        if asked[1] != task_id:
            task_id, decisions = asked[1], {}
        decisions[int(asked[2])] = decision_of(approved, reason)
    return task_id, decisions
