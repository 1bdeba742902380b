"""Continues the count of `remaining_steps` and `is_last_step` when a graph continues at a checkpoint."""

import dataclasses
from typing import Any

from langgraph.managed.base import is_managed_value

from agenthub.frameworks.langgraph._checkpoints import Graph


def with_used_steps(graph: Graph, used: int) -> Graph:
    """A lower `recursion_limit` would also apply to subgraphs, and can't express the last step."""

    def continued(value: Any) -> type:
        def get(scratchpad: Any) -> object:
            return value.get(dataclasses.replace(scratchpad, stop=scratchpad.stop - used))

        return type(value.__name__, (value,), {"get": staticmethod(get)})

    managed = {name: continued(each) for name, each in graph.channels.items() if used and is_managed_value(each)}
    return graph.copy({"channels": graph.channels | managed}) if managed else graph
