"""What a test sees of a task."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Generic

from agenthub._steps.listing import StepInfo
from agenthub._steps.notes import plain_result
from agenthub._tasks.content import Content
from agenthub._tasks.contracts import Out, TypedResult
from agenthub._tasks.events import StreamEvent
from agenthub._tasks.messages import Result


@dataclass(frozen=True, kw_only=True)
class StepRun(StepInfo):
    """A step of the task, with its last outcome."""

    runs: int
    """How often the step's function was called, including calls that have failed or were cut off."""


@dataclass(frozen=True, kw_only=True)
class TaskRun:
    """A task that has ended."""

    result: Result
    steps: list[StepRun]
    """The task's own steps, each once, in the order in which they have last ended."""
    questions: list[Content]
    """The questions that the task and its sub-tasks have asked, in order."""
    answerers: list[list[str]] = field(default_factory=list, kw_only=True)
    """For each question, who may answer it; empty if anyone may. Scripted answers are always accepted."""
    output: str
    """The text with which a reader ends, without the chunks of failed attempts."""
    cost: int
    """The cost of the task and its sub-tasks."""
    events: list[StreamEvent]
    """All events of the task, including those of failed attempts."""
    changed_results: list[str] = field(default_factory=list)
    """How storing has changed the results of the task's own steps: `step 'load': result.due changes from date to str`."""


class TypedTaskRun(TaskRun, Generic[Out]):
    """The annotation for the run of a task with a `Contract`."""

    result: TypedResult[Out]


def step_runs(listed: Iterable[StepInfo], runs: Mapping[str, int]) -> list[StepRun]:
    """Keeps the last execution of each step, and drops the waits. `runs` has the number of calls by step id."""
    last = {step.id: replace(step, result=plain_result(step.result)) for step in listed if step.kind == "step"}
    return [StepRun(**vars(step), runs=runs.get(step.id, 0)) for step in sorted(last.values(), key=lambda s: s.number)]
