"""Decides what a replay does, if the attempt that is failing makes the task a dead letter. Pure."""

import itertools
from collections.abc import Iterator, Mapping

from agenthub._steps.ids import scope_of
from agenthub._steps.journal import RecordedStep
from agenthub._steps.scope_failures import Decisions
from agenthub.v1 import stream_pb2

# The broker's limits for the ids in a plan.
MAX_IDS = 1000
MAX_ID_BYTES = 128 * 1024
REASON = "would run again, but later calls have followed its error, and may have undone earlier steps"


def plan_of(decisions: Decisions, steps: Mapping[str, RecordedStep]) -> stream_pb2.ReplayPlan | None:
    """None if the replay needs neither a discard nor a confirmation. `steps` must still have the failed steps."""
    errors = {step_id: step.error for step_id, step in steps.items() if step.error}
    inner: dict[str, list[str]] = {}
    for step_id in steps:
        inner.setdefault(scope_of(step_id), []).append(step_id)
    ids, confirmation = [], ""
    for failure, decision in decisions.items():
        if decision.runs_again == "never":
            continue
        causes = list(causes_of(failure.id, errors, inner))
        final_causes = [each for each in causes if errors[each].final]
        ids += [failure.id, *causes] if decision.runs_again == "replay" else final_causes
        is_marked = any(errors[each].needs_confirmation for each in (failure.id, *causes) if each in errors)
        # Not every stored error has that mark, so the order of the inner steps must show a compensation too.
        if decision.needs_confirmation or is_marked or any(each != inner[scope_of(each)][-1] for each in final_causes):
            confirmation = confirmation or f"{failure.describe()} {REASON}"
    count = sum(size <= MAX_ID_BYTES for size in itertools.accumulate(map(len, ids[:MAX_IDS])))
    return stream_pb2.ReplayPlan(discard=ids[:count], confirmation=confirmation) if ids or confirmation else None


def causes_of(
    step_id: str, errors: Mapping[str, stream_pb2.StepError], inner: Mapping[str, list[str]]
) -> Iterator[str]:
    """The inner steps, at any depth, whose errors have made a step fail."""
    message, ids = errors[step_id].message if step_id in errors else "", inner.get(step_id, [])
    failed = [each for each in ids if each in errors]
    for cause in [each for each in failed if each == ids[-1] or errors[each].message in message] or failed[-1:]:
        yield cause
        yield from causes_of(cause, errors, inner)
