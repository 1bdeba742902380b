"""The texts of the replay warnings. Each is the same in every run, so that the broker keeps it once."""

import json
from datetime import UTC, datetime

from agenthub._payloads.schemas import describe_rule
from agenthub._tasks.step_errors import ReplayWarning
from agenthub.v1 import task_pb2

LATE = ReplayWarning(
    "late", "the handler was still working when its task was suspended: put the work beside a wait into a step"
)
CUT_WORK = ReplayWarning(
    "late", "the retry of a step has cut off parallel work, which runs again: put its side effects into steps"
)
HELD_VERSION_1 = ReplayWarning(
    "held",
    "the task's journal has replay version 1, which this SDK continues only at feature level 7; upgrade all brokers, "
    "and raise cluster.featureLevel if it is set",
)
TO_CONTINUE = 'to continue, start a worker that makes the recorded calls (see "Held tasks")'
IGNORED_ANSWER = "the task has an answer to a question that the handler does not ask"
ACCEPT_STORED = 'declare a type that accepts the stored value (see "Validators")'
"""The next step if a value that an earlier run has accepted is invalid."""


def describe_call(method: str, name: str, key: str = "") -> str:
    """Such as `step("charge")`. `name` is that of a step or an input, or the mailbox of a sub-task."""
    name, key = (text and json.dumps(text, ensure_ascii=False) for text in (name, key))
    return f"{method}({name})" + (key and f" with the key {key}")


def changed(change: str) -> ReplayWarning:
    return ReplayWarning("changed", f"{change}; on_change has accepted that")


def held_for_version(task_version: int, worker_version: int) -> ReplayWarning:
    return ReplayWarning(
        "held",
        f"the task has begun with version {task_version} of its handler, but the worker has version {worker_version}; "
        f"run a worker with version {task_version} or higher",
    )


def outdated_answer(call: str) -> str:
    return f"the answer to {call} is no longer valid, although an earlier run has continued after it; {ACCEPT_STORED}"


def unstored(call: str) -> ReplayWarning:
    return ReplayWarning(
        "unstored",
        f"{call} has no stored outcome, so a replay from an earlier step may repeat its effect with another key",
    )


def refused_input(given: task_pb2.Input, error: Exception) -> ReplayWarning:
    what = f"input {given.name!r}" if given.name else "answer"
    time = datetime.fromtimestamp(given.at_ms / 1000, UTC).isoformat(timespec="milliseconds")
    sender = f"{given.answered_by} at {time.replace('+00:00', 'Z')}" if given.answered_by else "an unknown sender"
    return ReplayWarning(
        "input",
        f"the {what} from {sender} does not count, because the handler's type refuses it "
        f"({describe_rule(error.__context__ or error)}); see the worker's log",
    )
