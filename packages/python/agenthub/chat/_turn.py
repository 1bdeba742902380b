"""What a handler learns about a turn."""

from dataclasses import dataclass, field
from functools import partial
from typing import Any, Literal, TypedDict

from agenthub._base.errors import PermanentError
from agenthub._base.futures import HubFuture
from agenthub._base.threads import Threads
from agenthub._payloads.values import well_formed
from agenthub._tasks.messages import Task
from agenthub._workers.steps.runners import call_in_thread
from agenthub.chat._json import parse, stringify
from agenthub.chat._parts.message import UiMessage

NO_TURN = "the payload is no turn; give the chat route the option parts, and no payload"
THREADS = Threads()


class Message(TypedDict):
    """A message of a conversation, in the form that most model APIs accept."""

    role: Literal["user", "assistant"]
    content: str


@dataclass(frozen=True)
class Turn:
    """A request of the user that needs an answer. Everything except `user` comes from the browser.

    `==` and `hash` use the first four fields.
    """

    user: str
    chat_id: str
    text: str
    """The text of the user's last message."""
    messages: list[Message]
    """The texts of the user and the assistant so far."""
    ui_messages: list[dict[str, Any]] = field(default_factory=list, compare=False)
    """The messages that the page has sent, with their attachments and finished tool calls. The last one is from the
    assistant if the turn continues after a tool in the browser."""
    body: dict[str, Any] = field(default_factory=dict, compare=False)
    """The fields of the request's body other than its messages."""


def turn_of(user: str, chat_id: str, ui_messages: list[UiMessage], body: dict[str, Any]) -> Turn:
    """Adds the fields that derive from the messages."""
    messages = [Message(role=each["role"], content=text) for each in ui_messages if (text := text_of(each))]
    last = next((each for each in reversed(ui_messages) if each["role"] == "user"), None)
    return Turn(user, chat_id, text_of(last) if last else "", messages, ui_messages, body)


def text_of(message: UiMessage) -> str:
    """The texts of a message, joined."""
    return well_formed(
        "\n\n".join(part["text"] for part in message["parts"] if part["type"] == "text" and part["text"])
    )


def encode_turn(turn: Turn) -> bytes:
    """The payload that `read_turn` reads."""
    return stringify({"user": turn.user, "chatId": turn.chat_id, "uiMessages": turn.ui_messages, "body": turn.body})


def range_of_earlier_messages(turn: Turn) -> str | None:
    """Where `encode_turn` puts the messages before the user's last one, as `<start>-<end>` in bytes."""

    def end_of(messages: list[UiMessage]) -> int:
        return len(stringify({"user": turn.user, "chatId": turn.chat_id, "uiMessages": messages})) - len("]}")

    count = max((index for index, each in enumerate(turn.ui_messages) if each["role"] == "user"), default=0)
    return f"{end_of([])}-{end_of(turn.ui_messages[:count]) + len(',')}" if count else None


def read_turn(task: Task) -> HubFuture[Turn]:
    """Reads the turn that a route with `parts` and without `payload` has published. A large turn is downloaded.

    In a coroutine, use `await read_turn(task)`; in a thread, `read_turn(task).result()`. The future raises
    PermanentError for any other payload.
    """
    # The thread inherits the handler's context, so an abort ends the download.
    return call_in_thread(THREADS, partial(download_turn, task))


def download_turn(task: Task) -> Turn:
    if task.content_type != "application/json":
        raise PermanentError(NO_TURN)
    with task.open() as file:
        payload = file.read()
    try:
        match parse(payload.decode()):
            case {"user": str(user), "chatId": str(chat_id), "uiMessages": list(ui_messages), "body": dict(body)}:
                return turn_of(user, chat_id, ui_messages, body)
    except (KeyError, RecursionError, TypeError, ValueError) as error:
        raise PermanentError(NO_TURN) from error
    raise PermanentError(NO_TURN)
