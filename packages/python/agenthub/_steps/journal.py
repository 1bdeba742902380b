"""Folds the events of a task into what a new run of its handler needs."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

import grpc

from agenthub._base.errors import HubError
from agenthub._steps.ids import with_outer_ids
from agenthub._steps.parts import ResultParts
from agenthub.v1 import stream_pb2, task_pb2


@dataclass(frozen=True, slots=True)
class RecordedStep:
    """A step that has ended, and does not run again."""

    result: bytes
    """A serialized `Content`, or empty for no value."""
    error: stream_pb2.StepError | None
    chunks: Sequence[task_pb2.Content]
    """The output of the step, including that of the steps inside it."""


@dataclass(slots=True)
class Journal:
    """What earlier runs of a handler have done."""

    steps: dict[str, RecordedStep] = field(default_factory=dict)
    waits: dict[str, task_pb2.Input | None] = field(default_factory=dict)
    """The waits that have ended, each with its input. A sleep has None."""
    inputs: list[task_pb2.Input] = field(default_factory=list)
    """The answers to the questions of `suspend`."""
    visible: set[str] = field(default_factory=set)
    """The steps of which readers have a chunk."""
    muted_until: set[str] = field(default_factory=set)
    """The wait up to which readers have the handler's own output, and the later steps and waits. Empty if there is none.

    That output is dropped until the handler passes one of them. A concurrent branch may pass a later one first.
    """
    last_id: str = ""
    """The id in the last event of a step or a wait. An earlier run has continued after all others."""
    has_cost: bool = False


def fold(events: Iterable[stream_pb2.StreamEvent], continues_attempt: bool) -> Journal:
    """The journal for the events from the first one. Raises HubError with DATA_LOSS if a result is incomplete."""
    folding = Folding()
    for number, event in enumerate(events, 1):
        folding.add(number, event)
    return folding.end(continues_attempt)


class Folding:
    """The state of `fold`. It follows the rule of readers: an attempt discards the output since the last question."""

    def __init__(self) -> None:
        self._journal = Journal()
        self._parts = ResultParts()
        # A chunk is listed under its own step, and under each step around that.
        self._chunks: dict[str, list[task_pb2.Content]] = {}
        self._visible_since_question: set[str] = set()
        self._early_inputs: dict[int, task_pb2.Input] = {}
        # The step of the last question, and that of the last question or wait. `suspend` has the step ''.
        self._last_question = self._last_wait = ""
        # The number of the last event of each step and wait.
        self._numbers: dict[str, int] = {}

    def add(self, number: int, event: stream_pb2.StreamEvent) -> None:
        match event.WhichOneof("event"):
            case "output":
                self._add_chunk(event.output)
            case "step":
                self._numbers[event.step.id] = number
                self._add_step(event.step)
            case "step_part":
                self._parts.add(event.step_part)
            case "attempt":
                self._visible_since_question.clear()
            case "question":
                self._numbers[event.question.step] = number
                self._add_question(event.question.step)
            case "input" if self._last_question:
                self._journal.waits[self._last_question] = event.input
            case "input":
                self._journal.inputs.append(event.input)
            case "early_input":
                self._early_inputs[number] = event.early_input
            case "wait":
                self._numbers[event.wait.step] = number
                self._last_wait = event.wait.step
                self._journal.waits[event.wait.step] = self._early_inputs.get(event.wait.input_number)

    def end(self, continues_attempt: bool) -> Journal:
        journal = self._journal
        journal.last_id = max(self._numbers, key=self._numbers.__getitem__, default="")
        if continues_attempt:
            journal.visible |= self._visible_since_question
        if target := self._last_wait if continues_attempt else self._last_question:
            journal.muted_until = {each for each, number in self._numbers.items() if number >= self._numbers[target]}
        return journal

    def _add_chunk(self, chunk: task_pb2.Content) -> None:
        for step_id in with_outer_ids(chunk.step):
            self._chunks.setdefault(step_id, []).append(chunk)
            self._visible_since_question.add(step_id)

    def _add_step(self, step: stream_pb2.Step) -> None:
        journal, step_id = self._journal, step.id
        journal.has_cost = journal.has_cost or step.HasField("cost")
        if step.state not in (stream_pb2.STEP_STATE_SUCCEEDED, stream_pb2.STEP_STATE_FAILED):
            journal.steps.pop(step_id, None)
            journal.waits.pop(step_id, None)
            return
        if (result := self._parts.take(step)) is None:
            raise HubError(f"the journal lacks a part of the result of step {step.name!r}", grpc.StatusCode.DATA_LOSS)
        error = step.error if step.state == stream_pb2.STEP_STATE_FAILED else None
        chunks = self._chunks.get(step_id, [])[-step.chunk_count :] if step.chunk_count else ()
        journal.steps[step_id] = RecordedStep(result, error, chunks)

    def _add_question(self, step_id: str) -> None:
        self._last_question = self._last_wait = step_id
        # A question is asked again if the handler has refused its answer.
        self._journal.waits.pop(step_id, None)
        self._journal.visible |= self._visible_since_question
        self._visible_since_question.clear()
