"""The events of a task, and the text that they add up to."""

import json
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from agenthub._base.enums import enum_name
from agenthub._connection.link import Link
from agenthub._tasks.content import Content
from agenthub._tasks.messages import Progress, Result
from agenthub._tasks.step_errors import StepError, step_error
from agenthub.v1 import stream_pb2


@dataclass(frozen=True)
class OutputEvent:
    """A chunk that the handler has emitted."""

    number: int
    content: Content
    kind: Literal["output"] = field(default="output", init=False)
    step: str = ""
    """The id of the innermost step that has emitted the chunk, or ''."""
    repeated: bool = False
    """Whether an earlier attempt has emitted the same chunk, and has finished its step."""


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
    schema: dict[str, Any] | None = field(default=None, hash=False)
    """The JSON Schema that the answer must match."""
    timeout_at_ms: int | None = None
    input_name: str = ""
    """The name of the input that `Job.receive` waits for, or ''."""
    subtask: "AskingTask | None" = None
    """Set if a descendant asks. `number` is then that of the root's `SubtaskQuestionEvent`."""
    repeated: bool = False
    """Whether an earlier event has shown this question. The handler has run since, and the question is still open."""
    opened_number: int = 0
    """The same in all events that show one question; 0 for `Job.suspend` and in a journal of replay version 1."""
    answerers: tuple[str, ...] = ()
    """Who may answer; empty if the question does not restrict that."""


@dataclass(frozen=True)
class AskingTask:
    """The descendant that has asked a question."""

    mailbox: str
    id: str


@dataclass(frozen=True)
class InputEvent:
    """The answer to the previous question."""

    number: int
    content: Content
    id: str
    at_ms: int
    kind: Literal["input"] = field(default="input", init=False)
    timed_out: bool = False
    """Whether the question's timeout has passed. The content is then the JSON value null."""
    name: str = ""
    answered_by: str = field(default="", compare=False)
    on_behalf_of: str = field(default="", compare=False)
    """The principal that has answered, and the user whom it has named."""


@dataclass(frozen=True)
class EarlyInputEvent:
    """An input with a name, for which the task does not wait yet."""

    number: int
    content: Content
    id: str
    at_ms: int
    name: str
    kind: Literal["early_input"] = field(default="early_input", init=False)
    answered_by: str = field(default="", compare=False)
    on_behalf_of: str = field(default="", compare=False)
    """The principal that has answered, and the user whom it has named."""


@dataclass(frozen=True)
class StepEvent:
    """A step has ended. `Hub.steps` has its result."""

    number: int
    id: str
    name: str
    key: str
    state: Literal["succeeded", "failed", "discarded", "unknown"]
    """`discarded`: the error of the step has ended an attempt, so the step runs again.

    Without a name: the timeout of a question has failed the task, so a replay asks again.
    """
    error: StepError | None
    cost: int | None
    duration_ms: int
    at_ms: int
    kind: Literal["step"] = field(default="step", init=False)
    retry_after_ms: int | None = None
    """Set for a failed try that another one follows after this delay."""


@dataclass(frozen=True)
class WaitEvent:
    """The task sleeps until `until_ms`, or takes the early input with the name `input_name`."""

    number: int
    step: str
    at_ms: int
    until_ms: int
    input_name: str
    woken: bool
    """Whether `Hub.wake` has ended the sleep."""
    kind: Literal["wait"] = field(default="wait", init=False)


@dataclass(frozen=True)
class SubtaskQuestionEvent:
    """A descendant of this task is suspended. To answer, pass `number` to `Hub.answer` for this task."""

    number: int
    mailbox: str
    task_id: str
    """With `mailbox`, the descendant."""
    question: QuestionEvent
    kind: Literal["subtask_question"] = field(default="subtask_question", init=False)


@dataclass(frozen=True)
class SubtaskQuestionClosedEvent:
    """The question of a descendant was answered or has timed out, or the descendant has ended."""

    number: int
    question_number: int
    """The number of the `SubtaskQuestionEvent`."""
    at_ms: int
    kind: Literal["subtask_question_closed"] = field(default="subtask_question_closed", init=False)


@dataclass(frozen=True)
class ProgressEvent:
    """The latest report of `Job.progress`, with `progress=True`. It is not stored, so a reader may miss reports."""

    number: int
    """A report has no number of its own. This is the reader's cursor: the number of the event before it, or 0."""
    progress: Progress
    kind: Literal["progress"] = field(default="progress", init=False)


@dataclass(frozen=True)
class EndEvent:
    """The last event. `result.outcome` says whether the task has succeeded."""

    number: int
    result: Result
    incomplete: bool
    """Whether the broker lacks the payload of the result, or some events after the reader's cursor."""
    kind: Literal["end"] = field(default="end", init=False)


StreamEvent = (
    OutputEvent
    | AttemptEvent
    | QuestionEvent
    | InputEvent
    | EndEvent
    | StepEvent
    | WaitEvent
    | EarlyInputEvent
    | SubtaskQuestionEvent
    | SubtaskQuestionClosedEvent
    | ProgressEvent
)
"""An event of a task. Events are numbered from 1, and have the same numbers for all readers."""


def event_of(number: int, event: stream_pb2.StreamEvent, link: Link | None = None) -> StreamEvent | None:
    """The event, or None if only a worker needs it, or its kind is newer than this SDK."""
    match event.WhichOneof("event"):
        case "output":
            return OutputEvent(number, Content(chunk := event.output), chunk.step, chunk.repeated)
        case "attempt":
            return AttemptEvent(number, event.attempt.attempt, event.attempt.executor, event.attempt.at_ms)
        case "question":
            return question_of(number, event.question)
        case "input":
            given = event.input
            return InputEvent(
                number,
                Content(given.content),
                given.id,
                given.at_ms,
                given.timed_out,
                given.name,
                given.answered_by,
                given.on_behalf_of,
            )
        case "end":
            return EndEvent(number, Result(event.end.result, link), event.end.incomplete)
        case "step" if not event.step.subtask:
            return step_of(number, event.step)
        case "wait":
            wait = event.wait
            return WaitEvent(number, wait.step, wait.at_ms, wait.until_ms, wait.input_name, wait.woken)
        case "early_input":
            given = event.early_input
            return EarlyInputEvent(
                number, Content(given.content), given.id, given.at_ms, given.name, given.answered_by, given.on_behalf_of
            )
        case "subtask_question":
            asked = event.subtask_question
            return SubtaskQuestionEvent(number, asked.mailbox, asked.task_id, subtask_question_of(number, asked))
        case "subtask_question_closed":
            closed = event.subtask_question_closed
            return SubtaskQuestionClosedEvent(number, closed.number, closed.at_ms)
    return None


def question_of(number: int, question: stream_pb2.Question) -> QuestionEvent:
    schema, timeout_at_ms = parsed_schema(question.schema), question.timeout_at_ms or None
    return QuestionEvent(
        number,
        Content(question.content),
        question.at_ms,
        schema,
        timeout_at_ms,
        question.input_name,
        repeated=question.repeated,
        opened_number=question.opened_number,
        answerers=tuple(question.answerers),
    )


def parsed_schema(text: str) -> Any:
    """None for '', and for a schema beyond the limits of Python's parser, which must not end a reader."""
    try:
        return json.loads(text)
    except (RecursionError, ValueError):
        return None


def subtask_question_of(number: int, asked: stream_pb2.SubtaskQuestion) -> QuestionEvent:
    return replace(question_of(number, asked.question), subtask=AskingTask(asked.mailbox, asked.task_id))


def step_of(number: int, step: stream_pb2.Step) -> StepEvent:
    state, cost = enum_name(step, "state"), step.cost if step.HasField("cost") else None
    return StepEvent(
        number,
        step.id,
        step.name,
        step.key,
        state,
        step_error_of(step),
        cost,
        step.duration_ms,
        step.at_ms,
        retry_after_of(step),
    )


def retry_after_of(step: stream_pb2.Step) -> int | None:
    return step.retry_after_ms if step.HasField("retry_after_ms") else None


def step_error_of(step: stream_pb2.Step) -> StepError | None:
    return step_error(step.name, step.error) if step.HasField("error") else None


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
