"""Lists the steps and the waits of a task from its events, like the broker's HTTP API."""

from dataclasses import dataclass, replace
from typing import Literal

from google.protobuf.message import DecodeError

from agenthub._steps.parts import ResultParts
from agenthub._tasks.content import Content
from agenthub._tasks.events import step_error_of
from agenthub._tasks.step_errors import StepError
from agenthub.v1 import stream_pb2, task_pb2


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
    """A wait is `abandoned` if its task has ended first."""
    started_at_ms: int
    ended_at_ms: int | None
    """In Unix milliseconds, like the start. A wait that has not ended has its planned end, or None."""
    cost: int | None = None
    error: StepError | None = None
    question: Content | None = None
    result: Content | None = None
    """The result or the answer, if there is one."""

    @property
    def depth(self) -> int:
        """How many steps enclose the step."""
        return self.id.count("/")


class StepList:
    """Collects the steps from consecutive events."""

    def __init__(self) -> None:
        self._listed: list[StepInfo] = []
        self._parts = ResultParts()
        self._early_inputs: dict[int, task_pb2.Content] = {}
        # The index of the question that an input would answer.
        self._question: int | None = None
        # Set if the task has ended; 0 if the time is unknown.
        self._finished_at_ms: int | None = None

    def steps(self, now_ms: float) -> list[StepInfo]:
        """The steps in the order of their events. A sleep counts as waiting until its end."""
        return [self._wait_at(each, now_ms) if each.state == "waiting" else each for each in self._listed]

    def add(self, number: int, event: stream_pb2.StreamEvent) -> None:
        match event.WhichOneof("event"):
            case "step" if event.step.state != stream_pb2.STEP_STATE_DISCARDED:
                self._add_step(number, event.step)
            case "step_part":
                self._parts.add(event.step_part)
            case "question":
                self._add_question(number, event.question)
            case "input" if self._question is not None:
                self._add_answer(self._question, event.input)
            case "early_input":
                self._early_inputs[number] = event.early_input.content
            case "wait":
                self._add_wait(number, event.wait)
            case "end":
                self._finished_at_ms = event.end.result.finished_at_ms

    def _wait_at(self, wait: StepInfo, now_ms: float) -> StepInfo:
        is_last = wait is self._listed[-1]
        if wait.kind == "sleep" and (not is_last or (wait.ended_at_ms or 0) <= (self._finished_at_ms or now_ms)):
            return replace(wait, state="succeeded")
        return wait if is_last and self._finished_at_ms is None else replace(wait, state="abandoned", ended_at_ms=None)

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
            )
            self._listed.append(listed)

    def _add_answer(self, index: int, answer: task_pb2.Input) -> None:
        self._listed[index] = replace(
            self._listed[index],
            state="timed_out" if answer.timed_out else "succeeded",
            ended_at_ms=answer.at_ms,
            result=None if answer.timed_out else Content(answer.content),
        )

    def _add_wait(self, number: int, wait: stream_pb2.Wait) -> None:
        if wait.woken and self._listed:
            self._listed[-1] = replace(self._listed[-1], state="succeeded", ended_at_ms=wait.until_ms)
            return
        early = self._early_inputs.get(wait.input_number)
        listed = StepInfo(
            number=number,
            id=wait.step,
            kind="receive" if wait.input_number else "sleep",
            name=wait.input_name,
            state="succeeded" if wait.input_number else "waiting",
            started_at_ms=wait.at_ms,
            ended_at_ms=wait.until_ms,
            result=None if early is None else Content(early),
        )
        self._listed.append(listed)


def content_of(result: bytes | None) -> Content | None:
    """The broker does not validate results, because it stores them in parts."""
    try:
        return Content(task_pb2.Content.FromString(result)) if result else None
    except DecodeError:
        return None
