"""The events of a task, and the text that they add up to."""

from dataclasses import dataclass, field
from typing import Literal

from agenthub._connection.link import Link
from agenthub._tasks.content import Content
from agenthub._tasks.messages import Result
from agenthub.v1 import stream_pb2


@dataclass(frozen=True)
class OutputEvent:
    """A chunk that the handler has emitted."""

    number: int
    content: Content
    kind: Literal["output"] = field(default="output", init=False)


@dataclass(frozen=True)
class AttemptEvent:
    """An attempt begins. Discard the output since the last question or, if there was no question, all output."""

    number: int
    attempt: int
    executor: str
    at_ms: int
    kind: Literal["attempt"] = field(default="attempt", init=False)


@dataclass(frozen=True)
class QuestionEvent:
    """The task is suspended until it gets an input."""

    number: int
    content: Content
    at_ms: int
    kind: Literal["question"] = field(default="question", init=False)


@dataclass(frozen=True)
class InputEvent:
    """The answer to the previous question."""

    number: int
    content: Content
    id: str
    at_ms: int
    kind: Literal["input"] = field(default="input", init=False)


@dataclass(frozen=True)
class EndEvent:
    """The last event. `result.outcome` says whether the task has succeeded."""

    number: int
    result: Result
    incomplete: bool
    """Whether the broker lacks the payload of the result, or some events after the reader's cursor."""
    kind: Literal["end"] = field(default="end", init=False)


StreamEvent = OutputEvent | AttemptEvent | QuestionEvent | InputEvent | EndEvent
"""An event of a task. Events are numbered from 1, and have the same numbers for all readers."""


def event_of(number: int, event: stream_pb2.StreamEvent, link: Link | None = None) -> StreamEvent | None:
    """The event, or None if its kind is newer than this SDK."""
    match event.WhichOneof("event"):
        case "output":
            return OutputEvent(number, Content(event.output))
        case "attempt":
            return AttemptEvent(number, event.attempt.attempt, event.attempt.executor, event.attempt.at_ms)
        case "question":
            return question_of(number, event.question)
        case "input":
            return InputEvent(number, Content(event.input.content), event.input.id, event.input.at_ms)
        case "end":
            return EndEvent(number, Result(event.end.result, link), event.end.incomplete)
    return None


def question_of(number: int, question: stream_pb2.Question) -> QuestionEvent:
    return QuestionEvent(number, Content(question.content), question.at_ms)


class JoinedText:
    """Joins the text chunks of a task, without those of failed attempts."""

    def __init__(self) -> None:
        self._utf8 = bytearray()
        # A retry continues from the last question, so the text before that question stays.
        self._kept_bytes = 0

    def add(self, event: StreamEvent) -> None:
        if event.kind == "output" and event.content.kind == "text":
            self._utf8 += event.content.payload
        elif event.kind == "question":
            self._kept_bytes = len(self._utf8)
        elif event.kind == "attempt":
            del self._utf8[self._kept_bytes :]

    def __str__(self) -> str:
        return self._utf8.decode()
