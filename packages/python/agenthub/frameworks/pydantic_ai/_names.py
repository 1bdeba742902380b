"""The names of an agent's steps."""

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

# Pydantic AI requires a name for a durable agent. This one does not appear in steps.
UNNAMED = "agent"


def counted_name(name: str, agent: str) -> str:
    """The name of a step that belongs to no tool call, and is counted separately for each agent."""
    return name if agent == UNNAMED else f"{name}:{agent}"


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
