"""Compares the calls of a task whose code was switched with those of undisturbed tasks. All SDKs have these rules."""

from collections import Counter
from collections.abc import Collection, Iterator
from typing import Literal, NamedTuple

CallKind = Literal["step", "sub-task", "question", "input"]
WORK = "step", "sub-task"


class Call(NamedTuple):
    """A finished step, a published sub-task, a question or an awaited input."""

    kind: CallKind
    id: str
    name: str
    """The name of the step or the input, or the mailbox of the sub-task; empty for a question."""
    text: str
    """Names the call in messages."""
    is_old: bool
    """Whether the call came before the switch."""


class Problem(NamedTuple):
    kind: str
    message: str


def extra_calls(own: Collection[Call], other: Collection[Call]) -> list[Call]:
    """The calls of `own` whose ids `other` lacks.

    Ids may differ between tasks, as with a random key. So a call counts only if `own` also has more calls of its kind
    and name.
    """
    ids = {call.id for call in other}
    more = Counter((call.kind, call.name) for call in own) - Counter((call.kind, call.name) for call in other)
    return [call for call in own if call.id not in ids and (call.kind, call.name) in more]


def lost_calls(old: Collection[Call], new: Collection[Call], switched: Collection[Call]) -> Iterator[Problem]:
    """The findings about calls that the old code has made, and that the new code does not make."""
    # The body of a finished step does not run again, so the calls in it may change.
    kept = {call.id for call in switched if call.is_old} & {call.id for call in new}
    added = dict.fromkeys(call.text for call in extra_calls(switched, old) if not call.is_old and call.kind in WORK)
    for call in extra_calls(switched, new):
        if not call.is_old or any(call.id.startswith(f"{outer}/") for outer in kept):
            continue
        if call.kind not in WORK:
            yield Problem("dropped", f"the new code ignores the answer to the {call.text}")
        elif added:
            yield Problem("repeated", f"the new code ignores the old {call.text}, and runs {', '.join(added)}")


def are_swapped(old: list[str], new: list[str], switched: list[str]) -> bool:
    """Whether steps with one name and without keys have got each other's results.

    Example: the old code bills ann and bob, and the new code bob and ann. After a switch, ann is billed twice.
    """
    fewer, more = (Counter(results) for results in sorted([old, new], key=len))
    # Other results come from a changed body, or differ in each task.
    is_comparable = more.total() > 1 and fewer <= more and set(switched) <= set(more)
    return is_comparable and not fewer <= Counter(switched) <= more
