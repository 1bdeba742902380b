"""`Harness.check_change`."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from agenthub.testing._change_rules import Problem, are_swapped, extra_calls, lost_calls
from agenthub.testing._comparison import differences
from agenthub.testing._replay_check import Trial, text_of
from agenthub.testing._timeline import Timeline

__tracebackhide__ = True


@dataclass(frozen=True)
class Finding:
    """A problem of a task that has begun with the old code, and has continued with the new code."""

    point: str
    """Where the code was switched, such as `after step 1 ('charge')`."""
    kind: str
    """`held`, `failed`, `repeated`, `dropped`, `swapped`, `differs`, or the kind of a replay warning."""
    message: str


@dataclass(frozen=True)
class Change:
    """The undisturbed runs, and functions that run further tasks."""

    old: Trial
    new: Trial
    run_new: Callable[[], Trial]
    run_switched: Callable[[Timeline], Trial]

    def findings(self) -> Iterator[Finding]:
        """Runs a new task for each point of the old run, with a switch at that point."""
        first = self.old.probe.timeline
        if not first.points:
            raise AssertionError("the old code has no step, wait or request at which the code could be switched")
        for point, where in first.points.items():
            timeline = Timeline(point)
            problems = self._problems_of(timeline)
            problems += [Problem(kind, text) for text, kind in timeline.warnings.items() if text not in first.warnings]
            yield from (Finding(timeline.points.get(point, where), *each) for each in problems)

    def _problems_of(self, timeline: Timeline) -> list[Problem]:
        try:
            switched = self.run_switched(timeline)
        except AssertionError as error:
            return [Problem("held" if timeline.is_held else "failed", str(error))]
        trials = self.old, self.new, switched
        old_calls, new_calls, calls = (trial.probe.timeline.calls.values() for trial in trials)
        if not timeline.has_crashed:
            # Concurrent waits may need fewer suspensions than in the first run.
            if not extra_calls(old_calls, calls):
                return []
            advice = "If your fakes have state, pass a function as `reset`."
            raise AssertionError(f"two runs of the old code differ. {advice}")

        problems, result = list(lost_calls(old_calls, new_calls, calls)), switched.run.result
        if result.outcome not in ("succeeded", self.old.run.result.outcome, self.new.run.result.outcome):
            problems.append(Problem("failed", f"{result.outcome}: {result.error}"))
        swapped = [
            Problem("swapped", f"the steps {name!r} get each other's results")
            for name in dict.fromkeys(step.name for step in switched.run.steps)
            if are_swapped(*(results_without_key(trial, name) for trial in trials))
        ]
        return problems or swapped or self._unexplained_differences(switched)

    def _unexplained_differences(self, switched: Trial) -> list[Problem]:
        """What the old and the new code agree on must also hold after a switch."""
        found = differences(self.new.facts, switched.facts, ())
        explained = differences(self.new.facts, self.old.facts, ())
        # A step may return the time, which was equal in the first two runs.
        if found.keys() - explained:
            explained |= differences(self.new.facts, self.run_new().facts, ())
        return [Problem("differs", line.strip()) for label, line in found.items() if label not in explained]


def results_without_key(trial: Trial, name: str) -> list[str]:
    steps = (step for step in trial.run.steps if step.name == name and not step.key)
    return [text_of(step.result.payload if step.result else b"") for step in steps]


def describe_findings(findings: Iterable[Finding]) -> str:
    """Names each problem once, with its first point."""
    lines: dict[str, str] = {}
    for each in findings:
        lines.setdefault(each.message, f"\n  {each.kind}, with a switch {each.point}: {each.message}")
    return (
        f"the change is not safe for tasks that have begun:{''.join(lines.values())}\n"
        "Keep the old calls for old tasks with `job.version`."
    )
