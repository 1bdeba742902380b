"""Gives each operation of an agent a step name and a key that are the same in every run of the handler."""

from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager

from pydantic_ai.durable_exec import (
    CapabilityOperationId,
    DurableOperationId,
    EventStreamHandlerId,
    ModelCancelSuspendedResponseId,
    ModelCompactMessagesId,
    ModelCountTokensId,
    ModelRequestId,
    ToolsetCallToolId,
    ToolsetGetInstructionsId,
    ToolsetGetToolsId,
    ToolsetValidateToolArgumentsId,
)

from agenthub._base.errors import StepMisuse
from agenthub._workers.current import current_job
from agenthub.frameworks._keys import UniqueKeys, state_of

# Pydantic AI requires a name for a durable agent. This one does not appear in steps.
UNNAMED = "agent"


class StepNames:
    """The names and keys of one agent, within one run of a handler or of a step."""

    def __init__(self, agent: str) -> None:
        self._agent = "" if agent == UNNAMED else agent
        self._keys: defaultdict[str, UniqueKeys] = defaultdict(UniqueKeys)
        self._approved: dict[str, str] = {}
        self._is_running = False

    @contextmanager
    def exclusive(self) -> Iterator[None]:
        """Encloses a run of the agent. Two runs at once would get each other's responses after a crash."""
        if self._is_running:
            agents = f"agents named {self._agent!r}" if self._agent else "agents without a name"
            raise StepMisuse(
                f"two {agents} run at the same time, so their steps can't be told apart: give each agent its own "
                "`name`, or put each run into a step with its own key, or into a sub-task"
            )
        self._is_running = True
        try:
            yield
        finally:
            self._is_running = False

    def counted(self, name: str) -> str:
        """The name of a step without a key, which is counted separately for each agent."""
        return f"{name}:{self._agent}" if self._agent else name

    def of(self, operation: DurableOperationId, tool: str, call_id: str) -> tuple[str, str]:
        """The name and the key of the next step. Tool calls run concurrently, so their operations need keys."""
        name = name_of(operation, tool)
        if isinstance(operation, ToolsetCallToolId):
            return name, self._approved.pop(call_id, "") or self.next_call_key(call_id)
        return (name, self._keys[name].next(self._qualified(call_id))) if call_id else (self.counted(name), "")

    def next_call_key(self, call_id: str) -> str:
        """A key that no other tool call has. Some providers repeat their ids in every turn."""
        return self._keys["tool"].next(self._qualified(call_id))

    def upcoming_call_key(self, call_id: str) -> str:
        """The key that `next_call_key` would return."""
        return self._keys["tool"].peek(self._qualified(call_id))

    def is_approved(self, call_id: str) -> bool:
        return call_id in self._approved

    def forget_approval(self, call_id: str) -> None:
        """For a tool that has run without a step."""
        self._approved.pop(call_id, None)

    def reserve_call_key(self, call_id: str, key: str) -> None:
        """Makes the step of an approved call use the key that its question has named."""
        self._approved[call_id] = key

    def _qualified(self, call_id: str) -> str:
        return f"{self._agent}/{call_id}" if self._agent else call_id


def name_of(operation: DurableOperationId, tool: str) -> str:
    """Unfinished tasks find their steps by these names, so they must not change."""
    match operation:
        case ModelRequestId():
            return "model"
        case ToolsetCallToolId():
            return f"tool:{tool}"
        case ToolsetValidateToolArgumentsId():
            return f"validate:{tool}"
        case ToolsetGetToolsId():
            return f"list-tools:{operation.toolset_id}"
        case ToolsetGetInstructionsId():
            return f"instructions:{operation.toolset_id}"
        case CapabilityOperationId():
            return f"capability:{operation.capability_id}.{operation.operation}"
        case EventStreamHandlerId():
            return "event"
        case ModelCompactMessagesId():
            return "compact-messages"
        case ModelCountTokensId():
            return "count-tokens"
        case ModelCancelSuspendedResponseId():
            return "cancel-response"
    # A minor release of Pydantic AI may add operations.
    return type(operation).__name__


def names_of(agent: str) -> StepNames:
    """The names of the agent in the innermost running step, or else in the running handler."""
    return state_of(current_job(), agent, StepNames)
