"""Names the nodes and tool calls of a step in the same way in every run, so that each has its own idempotency key."""

import re
from collections.abc import Callable
from typing import Any
from uuid import UUID

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.runnables.config import var_child_runnable_config
from langgraph.errors import GraphInterrupt

from agenthub._base.digests import digest


class Places(BaseCallbackHandler):
    """A place has no id of a task or of a tool call, because a node that calls a model gets new ids in each try.

    `check_tool` gets the name and the arguments of each tool call before it starts.
    """

    run_inline = True
    raise_error = True

    def __init__(self, check_tool: Callable[[str, object], None]) -> None:
        self.nodes: list[str] = []
        """Those of the running step. A single one has the key of the step."""
        self.interrupted: dict[str, str | None] = {}
        """By the id of an interrupt."""
        self._check_tool = check_tool
        self._places: dict[UUID | None, str] = {}
        self._nodes: dict[UUID | None, tuple[str, UUID]] = {}
        self._calls: dict[tuple[UUID, str], list[str]] = {}

    def current(self) -> str | None:
        """None outside the nodes."""
        callbacks = (var_child_runnable_config.get() or {}).get("callbacks")
        return self._places.get(getattr(callbacks, "parent_run_id", None))

    def on_chain_start(self, *_: Any, run_id: UUID, parent_run_id: UUID | None = None, **details: Any) -> None:
        metadata = details.get("metadata") or {}
        namespace, outer = metadata.get("langgraph_checkpoint_ns"), self._nodes.get(parent_run_id)
        # The chains inside a node have the namespace of that node.
        if not namespace or (outer and outer[0] == namespace):
            self._inherit(run_id, parent_run_id)
            return
        names = re.sub(r":[^|]*", "", namespace)
        path = self._places.get(parent_run_id, ""), names, metadata["langgraph_path"][:3], metadata["langgraph_step"]
        self._places[run_id] = "" if [names] == self.nodes else digest(ascii(path))[:16]
        self._nodes[run_id] = namespace, run_id

    def on_tool_start(
        self,
        serialized: dict[str, Any],
        input_str: str,
        *,
        run_id: UUID,
        parent_run_id: UUID | None = None,
        **details: Any,
    ) -> None:
        self._inherit(run_id, parent_run_id)
        if run_id in self._places and (call_id := details.get("tool_call_id")):
            self._check_tool(serialized["name"], details.get("inputs"))
            call = digest(self._places[run_id], serialized["name"], input_str)
            # Equal calls are counted. Middleware that retries a call repeats its id.
            ids = self._calls.setdefault((self._nodes[run_id][1], call), [])
            ids += {call_id}.difference(ids)
            self._places[run_id] = digest(call, str(ids.index(call_id)))[:16]

    def on_chain_error(self, error: BaseException, *, run_id: UUID, **_: Any) -> None:
        for each in error.args[0] if isinstance(error, GraphInterrupt) else ():
            self.interrupted.setdefault(each.id, self._places.get(run_id))

    on_tool_error = on_chain_error

    def _inherit(self, run_id: UUID, parent_run_id: UUID | None) -> None:
        if parent_run_id in self._places:
            self._places[run_id], self._nodes[run_id] = self._places[parent_run_id], self._nodes[parent_run_id]
