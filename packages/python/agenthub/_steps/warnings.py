"""The texts of the replay warnings. Each is the same in every run, so that the broker keeps it once."""

import json
from datetime import UTC, datetime

from agenthub._payloads.schemas import describe_rule
from agenthub._tasks.step_errors import ReplayWarning
from agenthub.v1 import task_pb2

CHANGED_ORDER = ReplayWarning(
    "changed",
    "the handler does not make the calls of its earlier run, so concurrent calls may end in another order: put slow "
    "work and whatever decides its calls into steps, and keep the old calls for old tasks with `job.version`",
)
CHANGED_SLEEPS = ReplayWarning(
    "changed", "the sleeps without a key differ from an earlier run, so one may be skipped: give each sleep a key"
)
EQUAL_WAITS = ReplayWarning(
    "keys",
    "equal calls of `ask` or `receive` may get each other's answers in a later run: put the item into the question, or "
    "into the name of the input",
)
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
IGNORED_ANSWER = ReplayWarning(
    "held", f"the task has an answer to a question that the handler does not ask; {TO_CONTINUE}"
)
IS_BEHIND = "the handler has not repeated all calls up to its last wait"
ACCEPT_STORED = 'declare a type that accepts the stored value (see "Validators")'
"""The next step if a value that an earlier run has accepted is invalid."""


def describe_call(method: str, name: str, key: str = "") -> str:
    """Such as `step("charge")`. `name` is that of a step or an input, or the mailbox of a sub-task."""
    name, key = (text and json.dumps(text, ensure_ascii=False) for text in (name, key))
    return f"{method}({name})" + (key and f" with the key {key}")


def held(call: str) -> ReplayWarning:
    return ReplayWarning("held", f"{call} is new to this task, and has not started: {IS_BEHIND}; {TO_CONTINUE}")


def changed(change: str) -> ReplayWarning:
    return ReplayWarning("changed", f'{change}; on_change="continue" has accepted that (see "Held tasks")')


def diverged(call: str) -> ReplayWarning:
    return ReplayWarning(
        "diverged",
        f"{call} is new to this task, and may repeat an effect: {IS_BEHIND}; "
        'on_change="hold" stops such calls (see "Held tasks")',
    )


def early_return(step: str) -> ReplayWarning:
    return ReplayWarning(
        "early_return",
        f"{describe_call('step', step) if step else 'the handler'} has returned without repeating the calls of an "
        "earlier run, so the rest of its work may be missing; put each decision into a step, because a check outside "
        "a step sees the task's own earlier effects",
    )


def unreached(new: tuple[str, str], finished: tuple[str, str]) -> ReplayWarning:
    """Each argument is the name and the key of a step."""
    return ReplayWarning(
        "unreached",
        f"{describe_call('step', *new)} has run, but {describe_call('step', *finished)}, which had succeeded in an "
        'earlier run, was not called; check whether an effect was repeated (see "Steps that a replay leaves out")',
    )


def held_for_version(task_version: int, worker_version: int) -> ReplayWarning:
    return ReplayWarning(
        "held",
        f"the task has begun with version {task_version} of its handler, but the worker has version {worker_version}; "
        f"run a worker with version {task_version} or higher",
    )


def unordered_steps(name: str) -> ReplayWarning:
    return ReplayWarning(
        "keys",
        f"a set or `as_completed` may call the steps named {name!r} in another order in a later run: give each a `key`",
    )


def missing_keys(name: str) -> ReplayWarning:
    return ReplayWarning(
        "keys", f"concurrent steps named {name!r} may get each other's results in a later run: give each a `key`"
    )


def discarded_error(call: str) -> ReplayWarning:
    return ReplayWarning(
        "discarded",
        f"the failed {call} runs again, but the calls that have followed its error are not undone: give a step "
        "`retry`, so that the handler gets only a final error",
    )


def changed_reaction(name: str) -> ReplayWarning:
    return ReplayWarning(
        "changed",
        f"the handler reacts to the error of the step {name!r} differently than in its earlier run: decide only by the "
        "error's `type`, `message` and `fields`",
    )


def second_receive(name: str) -> ReplayWarning:
    return ReplayWarning(
        "receive",
        f"an earlier receive of {name!r} is still pending, and takes the next input: cancel it, or use `timeout_s` "
        "instead of a race",
    )


def unrecorded_error(kind: str) -> ReplayWarning:
    return ReplayWarning(
        "unrecorded", f"the handler has continued after a {kind}, which a later run may not get: let the error pass"
    )


def outdated_answer(call: str) -> str:
    return f"the answer to {call} is no longer valid, although an earlier run has continued after it"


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
