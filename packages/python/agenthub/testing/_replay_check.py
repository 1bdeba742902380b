"""The option `check_replay`."""

import pprint
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property

from agenthub._queries.trees import TaskTree
from agenthub.testing._comparison import Fact, differences
from agenthub.testing._probe import Probe
from agenthub.testing._task_run import TaskRun
from agenthub.testing._timeline import Point, Timeline

__tracebackhide__ = True


@dataclass(frozen=True)
class Trial:
    """A run with what the checks need."""

    run: TaskRun
    tree: TaskTree
    probe: Probe
    state: list[str] | None
    """The items that `read_state` has returned, if that option is set."""

    @cached_property
    def facts(self) -> list[Fact]:
        """What must be equal in all runs, and the values from which it may be computed."""
        result = self.run.result
        with result.open() as reader:
            outcome = text_of(reader.read()) if result.outcome == "succeeded" else f"{result.outcome}: {result.error}"
        return [
            *self._facts_of_steps(),
            *(Fact("derived", "question", text_of(question.payload)) for question in self.run.questions),
            *(Fact("derived", "sub-task", task.mailbox) for task in self.tree.tasks if task.depth == 1),
            Fact("derived", "result", outcome),
            *(Fact("derived", "state", item) for item in self.state or ()),
            *(Fact("id", "task id", task.id) for task in self.tree.tasks),
            *(Fact("given", "result of a sub-task", text_of(payload)) for payload in self.probe.subtask_results),
        ]

    def _facts_of_steps(self) -> Iterator[Fact]:
        for step in self.run.steps:
            value = str(step.error) if step.error else text_of(step.result.payload if step.result else b"")
            yield Fact("derived", f"step {step.name!r}", step.state + (step.key and f" with the key {step.key}"))
            yield Fact("recorded", f"result of step {step.name!r}", (step.key and f"{step.key}: ") + value)

    def describe(self, crash_at: Point | None) -> str:
        if not crash_at:
            return "without a suspension"
        missed = f"after {crash_at.kind} {crash_at.number} (not reached)"
        return f"with a crash {self.probe.timeline.points.get(crash_at, missed)}"

    def check_warnings(self, where: str) -> None:
        # The other kinds fail the task, or name a change that `on_change` has accepted.
        if warnings := [text for text, kind in self.probe.timeline.warnings.items() if kind == "late"]:
            raise AssertionError("\n  ".join([f"{where}, there is a replay warning:", *sorted(warnings)]))


def compare_with_crashes(first: Trial, rerun: Callable[[Timeline], Trial]) -> None:
    """Runs a new task for each step and sub-task of `first`, with a crash after it. Raises AssertionError that says where."""

    def located(timeline: Timeline, where: str) -> Trial:
        try:
            return rerun(timeline)
        except AssertionError as error:
            raise AssertionError(f"{where}: {error}") from error

    first.check_warnings("without a crash")
    if not (points := first.probe.timeline.points):
        raise AssertionError(
            "the task has no step, wait or request, so `check_replay` has nothing to check; run it without that option"
        )
    # A suspension already makes the handler run again.
    timelines = [Timeline(point) for point in points if point.kind != "wait"]
    # A wait inside a transaction rolls it back in every run that is suspended, also in the undisturbed one.
    if first.state is not None and first.probe.timeline.points_of("wait"):
        timelines.append(Timeline(brief_sleeps=first.probe.timeline.lone_waits))
    varying: set[str] = set()
    for timeline in timelines:
        crashed = located(timeline, first.describe(timeline.crash_at))
        where = crashed.describe(timeline.crash_at)
        crashed.check_warnings(where)
        if not differences(first.facts, crashed.facts, varying):
            continue

        # Only another undisturbed run tells the effects of the crash from a step that returns, for example, the time.
        control = located(Timeline(), "in a second run without a crash")
        varying.update(differences(first.facts, control.facts, varying))
        if unstable := differences(first.facts, control.facts, varying):
            raise AssertionError(
                f"two runs without a crash differ:{''.join(unstable.values())}\n"
                "Read the time, random values and other state only in steps. "
                "If your fakes have state, pass a function that resets them as `check_replay`."
                + (" Leave generated ids and times out of `read_state`." if "state" in unstable else "")
            )
        if found := differences(first.facts, crashed.facts, varying):
            message = f"{where}, the task differs from the undisturbed one:{''.join(found.values())}"
            if "state" in found:
                message += "\nMake each write inside a step, and commit it there."
            raise AssertionError(message) from crashed.probe.error_of(crashed.probe.root)


def items_of(state: object) -> list[str]:
    """A text for each item of a collection, or for a single value."""
    if isinstance(state, Mapping):
        state = state.items()
    items = state if isinstance(state, Iterable) and not isinstance(state, (str, bytes, tuple)) else [state]
    return [pprint.pformat(item, width=sys.maxsize) for item in items]


def text_of(payload: bytes) -> str:
    return payload.decode(errors="backslashreplace")
