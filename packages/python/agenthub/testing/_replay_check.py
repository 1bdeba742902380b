"""The option `check_replay`."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property

from agenthub._queries.trees import TaskTree
from agenthub.testing._comparison import Fact, differences
from agenthub.testing._probe import Probe
from agenthub.testing._task_run import TaskRun
from agenthub.testing._timeline import Point

__tracebackhide__ = True


@dataclass(frozen=True)
class Trial:
    """A run with what the checks need."""

    run: TaskRun
    tree: TaskTree
    probe: Probe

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
            *(Fact("id", "task id", task.id) for task in self.tree.tasks),
            *(Fact("given", "result of a sub-task", text_of(payload)) for payload in self.probe.subtask_results),
        ]

    def _facts_of_steps(self) -> Iterator[Fact]:
        for step in self.run.steps:
            value = str(step.error) if step.error else text_of(step.result.payload if step.result else b"")
            yield Fact("derived", f"step {step.name!r}", step.state + (step.key and f" with the key {step.key}"))
            yield Fact("recorded", f"result of step {step.name!r}", (step.key and f"{step.key}: ") + value)

    def describe_crash(self, number: int) -> str:
        where = self.probe.timeline.points.get(Point("step", number), f"after step {number} (not reached)")
        return f"with a crash {where}"

    def check_warnings(self, where: str) -> None:
        # Under `on_change="continue"`, a handler may make new calls before it reaches its last wait.
        if warnings := [text for text, kind in self.probe.timeline.warnings.items() if kind != "diverged"]:
            raise AssertionError("\n  ".join([f"{where}, there is a replay warning:", *sorted(warnings)]))


def compare_with_crashes(first: Trial, rerun: Callable[[int | None], Trial]) -> None:
    """Runs a new task for each step of `first`, with a crash after that step. Raises AssertionError that says where."""

    def located(crash_after: int | None, where: str) -> Trial:
        try:
            return rerun(crash_after)
        except AssertionError as error:
            raise AssertionError(f"{where}: {error}") from error

    first.check_warnings("without a crash")
    varying: set[str] = set()
    for _, number in first.probe.timeline.points_of("step"):
        crashed = located(number, first.describe_crash(number))
        where = crashed.describe_crash(number)
        crashed.check_warnings(where)
        if not differences(first.facts, crashed.facts, varying):
            continue

        # Only another undisturbed run tells the effects of the crash from a step that returns, for example, the time.
        control = located(None, "in a second run without a crash")
        varying.update(differences(first.facts, control.facts, varying))
        if unstable := differences(first.facts, control.facts, varying):
            raise AssertionError(
                f"two runs without a crash differ:{''.join(unstable.values())}\n"
                "Read the time, random values and other state only in steps. "
                "If your fakes have state, pass a function that resets them as `check_replay`."
            )
        if found := differences(first.facts, crashed.facts, varying):
            message = f"{where}, the task differs from the undisturbed one:{''.join(found.values())}"
            raise AssertionError(message) from crashed.probe.error_of(crashed.probe.root)


def text_of(payload: bytes) -> str:
    return payload.decode(errors="backslashreplace")
