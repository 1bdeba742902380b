"""Collects the responses that a graph streams, because a node need not add them to the state."""

import time
from dataclasses import dataclass, field
from typing import Any


@dataclass
class Text:
    message_id: str = ""
    began_s: float = field(default_factory=time.time)
    parts: list[str] = field(default_factory=list)
    reasoning: list[str] = field(default_factory=list)


# By the id of the unfinished node or `@task` that has called the model.
NodeTexts = dict[str, list[Text]]


def streaming_node(metadata: dict[str, Any]) -> str:
    """The key in `NodeTexts` for a call with this metadata. It is empty in a subgraph, whose tokens are not emitted."""
    *callers, own = str(metadata.get("langgraph_checkpoint_ns", "")).split("|")
    path = metadata.get("langgraph_path", ())
    for _ in callers:
        # Only the path of a `@task` ends with True. That path contains the path of the caller.
        if not path or path[-1] is not True:
            return ""
        path = path[1]
    return own.rpartition(":")[2]
