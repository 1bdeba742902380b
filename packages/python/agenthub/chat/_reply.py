"""What the two forms of an assistant's message have in common. Pure."""

from typing import Protocol

from agenthub._base.errors import LargePayloadError
from agenthub._tasks.events import StreamEvent
from agenthub._tasks.messages import Result
from agenthub.chat._decision import Decision
from agenthub.chat._parts.message import Chunk

FAILED = "The assistant could not answer."
# The error of a turn whose text the broker has deleted.
NOT_STORED = "The answer is no longer stored."
# The error of a request that continues the answer of another chat.
NO_SUCH_ANSWER = "This chat has no such answer."


class Reply(Protocol):
    """The assistant's message. Each method returns the chunks that bring a page up to date."""

    def start(self) -> list[Chunk]:
        """Begins a response, with the message so far. The page does not get the chunks of earlier calls."""

    def add(self, event: StreamEvent, *, is_for_user: bool = True) -> list[Chunk]:
        """Applies the next event. The page can't decide on an approval that is not for its user."""

    def decide(self, question: int, decision: Decision | None) -> list[Chunk]:
        """Sets the decision on an approval. The events lack that of a sub-task; if it is unknown, the part is removed."""

    def finish(self) -> list[Chunk]:
        """Ends a response: after the last event, or else at an open approval."""


def text_of_failure(result: Result) -> str:
    """What a user reads about a failed task, unless the back end has another text."""
    return result.public_error or FAILED


def text_of_result(result: Result) -> str:
    """The text that a page shows for a result."""
    try:
        return text_of_payload(result.payload, result.content_type)
    except LargePayloadError:
        return ""


def text_of_payload(payload: bytes, content_type: str) -> str:
    """Like `text_of_result`, for an inline payload."""
    return payload.decode(errors="replace") if content_type.startswith(("text/", "application/json")) else ""
