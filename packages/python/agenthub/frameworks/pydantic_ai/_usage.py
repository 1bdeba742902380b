"""Keeps the usage of the agents that a step runs with `usage=ctx.usage`. A later run skips those agents."""

import copy
from typing import Any, Self

from pydantic_ai import RunUsage

from agenthub.frameworks._shared.values import dump_value, load_value
from agenthub.frameworks.pydantic_ai._run import Run


def stored_usage(before: RunUsage, after: RunUsage) -> dict[str, object]:
    return {} if before == after else {"usage": dump_value(after - before)}


def add_usage(usage: RunUsage, stored: dict[str, Any]) -> None:
    if "usage" in stored:
        usage.incr(load_value(stored["usage"]))


class SharedUsage:
    """Measures a callback. Unlike a tool, it can't be given a copy of the usage."""

    def __init__(self, run: Run) -> None:
        self._run, self._before = run, copy.copy(run.usage)
        self._was_shared = self._is_shared()
        self.stored: dict[str, object] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        run = self._run
        if run.usage.requests == self._before.requests or self._was_shared or self._is_shared():
            return
        if error:
            # The next try counts the same responses again.
            run.usage.incr(self._before - run.usage)
        else:
            self.stored = stored_usage(self._before, run.usage)

    def _is_shared(self) -> bool:
        run = self._run
        return any(each.usage is run.usage and each not in (run, run.outer) for each in list(run.peers.running))
