"""Keeps the steps of an agent apart, in the same way in every run."""

import contextlib
import threading
from collections.abc import Iterator, Sequence

from langchain_core.messages import BaseMessage, ToolCall, ToolMessage

from agenthub._base.errors import StepMisuse
from agenthub.frameworks._keys import UniqueKeys

LOCK = threading.Lock()


class Keys:
    """What one agent has called in one run of a handler, or in one of the handler's steps."""

    def __init__(self, agent: str) -> None:
        self.suffix = agent and f":{agent}"
        """What the names or keys of the agent's steps end with."""
        self._keys = UniqueKeys()
        self._expected: list[tuple[ToolCall, str]] = []
        self._is_calling_model = False
        # For each model call, the id of the first message, which identifies the invocation of the agent.
        self._invocations: list[str | None] = []

    @contextlib.contextmanager
    def model_call(self, history: Sequence[BaseMessage]) -> Iterator[None]:
        """Raises StepMisuse for concurrent invocations, which would get each other's steps in a later run."""
        first = history[0].id if history else None
        with LOCK:
            was_overtaken = first in self._invocations and first != self._invocations[-1]
            if self._is_calling_model or (was_overtaken and history and isinstance(history[-1], ToolMessage)):
                raise StepMisuse(
                    "two agents with the same name run concurrently: give each a `name` in `create_agent`, or "
                    "invoke each inside its own `job.step`"
                )
            self._is_calling_model = True
            self._invocations.append(first)
        try:
            yield
        finally:
            self._is_calling_model = False

    def expect(self, messages: Sequence[BaseMessage]) -> None:
        """Gives keys to the tool calls of a response in their order, because the calls begin in any order."""
        calls = [call for message in messages for call in getattr(message, "tool_calls", ())]
        with LOCK:
            self._expected = [(call, self._unused(call["id"])) for call in calls]

    def take(self, call: ToolCall, node_task: str = "") -> str:
        """The key of the call. Other middleware may have changed or added the call."""
        with LOCK:
            if not (same_id := [each for each in self._expected if each[0]["id"] == call["id"]]):
                return self._unused(f"{call['id']}:{node_task}" if node_task else call["id"])
            self._expected.remove(found := min(same_id, key=lambda each: each[0] != call))
            return found[1]

    def _unused(self, call_id: str | None) -> str:
        return self._keys.next(f"{call_id or 'call'}{self.suffix}")
