"""Stores what the function of a step adds to the usage of the run."""

import contextlib
from collections.abc import Iterator
from typing import Any, Self

from agents import RunContextWrapper, Usage
from pydantic import TypeAdapter

USAGE = TypeAdapter(Usage)


class StepUsage(Usage):
    """A copy of the run's usage, to which concurrent steps don't add."""

    def __init__(self, usage: Usage) -> None:
        vars(self).update(vars(usage), request_usage_entries=list(usage.request_usage_entries))
        self.added = Usage()

    def add(self, other: Usage) -> None:
        super().add(other)
        self.added.add(other)

    def __deepcopy__(self, memo: object) -> Self:
        # After an approval, the agent of a tool continues with a copy, whose tokens count too.
        copied = type(self)(self)
        copied.added = self.added
        return copied


@contextlib.contextmanager
def counting_usage(context: RunContextWrapper[Any]) -> Iterator[dict[str, Any]]:
    """Gives a dictionary for the step's result. No other step may use the `context`."""
    shared, own = context.usage, StepUsage(context.usage)
    context.usage = own
    stored: dict[str, Any] = {}
    try:
        yield stored
    finally:
        context.usage = shared
    if own.added != Usage():
        stored["usage"] = USAGE.dump_python(own.added, mode="json")


def add_usage(context: RunContextWrapper[Any], stored: dict[str, Any]) -> None:
    if "usage" in stored:
        context.usage.add(USAGE.validate_python(stored["usage"]))
