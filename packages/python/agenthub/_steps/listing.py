"""Lists the steps and the waits of a task from its events, like the broker's HTTP API."""

from dataclasses import dataclass, replace
from typing import Literal

from google.protobuf.message import DecodeError

from agenthub._steps.parts import ResultParts
from agenthub._tasks.content import Content
from agenthub._tasks.events import retry_after_of, step_error_of
from agenthub._tasks.step_errors import StepError
from agenthub.v1 import stream_pb2, task_pb2

LISTED_WAITS: dict[int, Literal["ask", "receive", "sleep"]] = {
    stream_pb2.WAIT_KIND_ASK: "ask",
    stream_pb2.WAIT_KIND_RECEIVE: "receive",
    stream_pb2.WAIT_KIND_SLEEP: "sleep",
}


@dataclass(frozen=True, kw_only=True)
class StepInfo:
    """One execution of a step, or one wait. A step that has failed and run again is listed twice."""

    number: int
    """The number of its first event."""
    id: str
    kind: Literal["step", "ask", "receive", "sleep"]
    name: str = ""
    """The name of the step or of the input."""
    key: str = ""
    state: Literal["succeeded", "failed", "waiting", "timed_out", "abandoned"]
    """A wait is `abandoned` if it was withdrawn, or if its task has ended first."""
    discarded: bool = False
    """Whether it has succeeded, but its result was discarded later, as by a replay from a step."""
    started_at_ms: int
    ended_at_ms: int | None
    """In Unix milliseconds, like the start. A wait that has not ended has its planned end, or None."""
    cost: int | None = None
    error: StepError | None = None
    question: Content | None = None
    result: Content | None = None
    """The result or the answer, if there is one."""
    retry_after_ms: int | None = None
    """Set for a failed try that another one follows after this delay."""
    answerers: tuple[str, ...] = ()
    """Who may answer; empty if the question does not restrict that."""
    answered_by: str = ""
    on_behalf_of: str = ""
    """The principal that has answered, and the user whom it has named."""
    answered_at_ms: int | None = None
    """When the input has arrived, which may be before the wait has begun."""

    @property
    def depth(self) -> int:
        """How many steps enclose the step."""
        return self.id.count("/")


class StepList:
    """Collects the steps from consecutive events."""

    def __init__(self) -> None:
        self._listed: list[StepInfo] = []
        self._parts = ResultParts()
        self._inputs: dict[int, task_pb2.Input] = {}
        # The opened waits by id, each with its kind and its index. Questions then only show these.
        self._waits: dict[str, tuple[StepInfo, int, int]] = {}
        # The number of the first of them. The waits before it have replay version 1, in which one follows the other.
        self._first_opened = 0
        # The index of the question that an input would answer.
        self._question: int | None = None
        # Set if the task has ended; 0 if the time is unknown.
        self._finished_at_ms: int | None = None

    def steps(self, now_ms: float) -> list[StepInfo]:
        """The steps in the order of their events. A sleep counts as waiting until its end."""
        return [self._wait_at(each, now_ms) if each.state == "waiting" else each for each in self._listed]

    def add(self, number: int, event: stream_pb2.StreamEvent) -> None:
        match event.WhichOneof("event"):
            case "step" if event.step.state == stream_pb2.STEP_STATE_DISCARDED:
                self._discard(event.step.id)
            case "step" if not event.step.subtask:
                self._add_step(number, event.step)
            case "step_part":
                self._parts.add(event.step_part)
            case "question" if not self._waits:
                self._add_question(number, event.question)
            case "input" if self._question is not None:
                self._add_answer(self._question, event.input)
            case "early_input":
                self._inputs[number] = event.early_input
            case "input":
                self._inputs[number] = event.input
            case "wait_opened":
                self._open_wait(number, event.wait_opened)
            case "wait_ended" if event.wait_ended.id in self._waits:
                self._end_wait(event.wait_ended)
            case "wait" if not self._waits:
                self._add_wait(number, event.wait)
            case "end":
                self._finished_at_ms = event.end.result.finished_at_ms

    def _wait_at(self, wait: StepInfo, now_ms: float) -> StepInfo:
        if 0 < self._first_opened <= wait.number:
            return wait if self._finished_at_ms is None else abandoned(wait)
        is_last = wait is self._listed[-1]
        if wait.kind == "sleep" and (not is_last or (wait.ended_at_ms or 0) <= (self._finished_at_ms or now_ms)):
            return replace(wait, state="succeeded")
        return wait if is_last and self._finished_at_ms is None else abandoned(wait)

    def _discard(self, step_id: str) -> None:
        index = next((at for at in reversed(range(len(self._listed))) if self._listed[at].id == step_id), None)
        if index is not None and self._listed[index].state == "succeeded":
            self._listed[index] = replace(self._listed[index], discarded=True)

    def _add_step(self, number: int, step: stream_pb2.Step) -> None:
        listed = StepInfo(
            number=number,
            id=step.id,
            kind="step",
            name=step.name,
            key=step.key,
            state="failed" if step.state == stream_pb2.STEP_STATE_FAILED else "succeeded",
            started_at_ms=step.at_ms - step.duration_ms,
            ended_at_ms=step.at_ms,
            cost=step.cost if step.HasField("cost") else None,
            error=step_error_of(step),
            retry_after_ms=retry_after_of(step),
            result=content_of(self._parts.take(step)),
        )
        self._listed.append(listed)

    def _add_question(self, number: int, question: stream_pb2.Question) -> None:
        self._question = len(self._listed) if question.step else None
        if question.step:
            listed = StepInfo(
                number=number,
                id=question.step,
                kind="receive" if question.input_name else "ask",
                name=question.input_name,
                state="waiting",
                started_at_ms=question.at_ms,
                ended_at_ms=question.timeout_at_ms or None,
                question=Content(question.content),
                answerers=tuple(question.answerers),
            )
            self._listed.append(listed)

    def _add_answer(self, index: int, answer: task_pb2.Input) -> None:
        self._listed[index] = replace(
            self._listed[index],
            state="timed_out" if answer.timed_out else "succeeded",
            ended_at_ms=answer.at_ms,
            result=None if answer.timed_out else Content(answer.content),
            answered_by=answer.answered_by,
            on_behalf_of=answer.on_behalf_of,
            answered_at_ms=None if answer.timed_out else answer.at_ms,
        )

    def _add_wait(self, number: int, wait: stream_pb2.Wait) -> None:
        if wait.woken and self._listed:
            self._listed[-1] = replace(self._listed[-1], state="succeeded", ended_at_ms=wait.until_ms)
            return
        early = self._inputs.get(wait.input_number)
        listed = StepInfo(
            number=number,
            id=wait.step,
            kind="receive" if wait.input_number else "sleep",
            name=wait.input_name,
            state="succeeded" if wait.input_number else "waiting",
            started_at_ms=wait.at_ms,
            ended_at_ms=wait.until_ms,
        )
        self._listed.append(answered(listed, early))

    def _open_wait(self, number: int, opened: stream_pb2.WaitOpened) -> None:
        listed = StepInfo(
            number=number,
            id=opened.id,
            kind=LISTED_WAITS.get(opened.kind, "receive"),
            name=opened.input_name,
            state="waiting",
            started_at_ms=opened.at_ms,
            ended_at_ms=opened.at_ms + opened.duration_ms if opened.HasField("duration_ms") else None,
            question=Content(opened.question) if opened.HasField("question") else None,
            answerers=tuple(opened.answerers),
        )
        self._first_opened, self._question = self._first_opened or number, None
        self._waits[opened.id] = listed, opened.kind, len(self._listed)
        if opened.kind in LISTED_WAITS:
            self._listed.append(listed)

    def _end_wait(self, ended: stream_pb2.WaitEnded) -> None:
        wait, kind, index = self._waits[ended.id]
        results = [self._inputs[each] for each in ended.input_numbers if each in self._inputs]
        succeeded = replace(wait, state="succeeded", ended_at_ms=ended.at_ms)
        if kind not in LISTED_WAITS:
            self._listed += (answered(succeeded, each) for each in results)
        elif ended.end == stream_pb2.WAIT_END_WITHDRAWN:
            self._listed[index] = abandoned(wait)
        elif ended.end == stream_pb2.WAIT_END_ELAPSED:
            self._listed[index] = replace(wait, state="succeeded" if wait.kind == "sleep" else "timed_out")
        else:
            self._listed[index] = answered(succeeded, next(iter(results), None))


def answered(wait: StepInfo, given: task_pb2.Input | None) -> StepInfo:
    if given is None:
        return wait
    return replace(
        wait,
        result=Content(given.content),
        answered_by=given.answered_by,
        on_behalf_of=given.on_behalf_of,
        answered_at_ms=given.at_ms,
    )


def abandoned(wait: StepInfo) -> StepInfo:
    return replace(wait, state="abandoned", ended_at_ms=None)


def content_of(result: bytes | None) -> Content | None:
    """The broker does not validate results, because it stores them in parts."""
    try:
        return Content(task_pb2.Content.FromString(result)) if result else None
    except DecodeError:
        return None
