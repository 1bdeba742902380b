"""The parts of a message that has only text and approvals, and the chunks that describe them. Pure."""

from dataclasses import dataclass
from typing import Literal

from agenthub.chat._decision import ToolCall
from agenthub.chat._parts.message import Chunk


@dataclass(eq=False)
class TextPart:
    """The text of one outermost step, or consecutive text outside steps."""

    id: str
    step: str
    """'' outside steps."""
    deltas: list[str]
    is_final: bool = False
    """Whether a question follows, so that no attempt can discard the text."""

    def chunks(self) -> list[Chunk]:
        """The chunks that create the part in its current state."""
        start = {"type": "text-start", "id": self.id}
        delta = {"type": "text-delta", "id": self.id, "delta": "".join(self.deltas)}
        return [start, delta, {"type": "text-end", "id": self.id}] if self.is_final else [start, delta]


@dataclass(eq=False)
class ToolPart:
    """A tool call that needs an approval."""

    id: str
    """Also the id of the tool call, because the ids of models are not unique among a task and its sub-tasks."""
    call: ToolCall
    is_of_subtask: bool
    state: Literal["requested", "approved", "denied", "succeeded", "failed"] = "requested"
    reason: str = ""
    """The reason that came with the decision."""

    def chunks(self) -> list[Chunk]:
        """The chunks that create the part in its current state."""
        call = {"toolCallId": self.id, "toolName": self.call.tool, "input": self.call.input, "providerExecuted": True}
        return [
            {"type": "tool-input-available", **call},
            {"type": "tool-approval-request", "toolCallId": self.id, "approvalId": self.id},
            *self.decision_chunks(),
            *self.outcome_chunks(),
        ]

    def decision_chunks(self) -> list[Chunk]:
        """The user's decision, if there is one."""
        if self.state == "requested":
            return []
        reason = {"reason": self.reason} if self.reason else {}
        return [{"type": "tool-approval-response", "approvalId": self.id, "approved": self.state != "denied", **reason}]

    def outcome_chunks(self) -> list[Chunk]:
        """How the call has ended, if it has. The browser gets neither the tool's result nor its error."""
        match self.state:
            case "denied":
                return [{"type": "tool-output-denied", "toolCallId": self.id}]
            case "succeeded":
                return [{"type": "tool-output-available", "toolCallId": self.id, "output": None}]
            case "failed":
                error_text = "The tool call has failed, or its outcome is unknown."
                return [{"type": "tool-output-error", "toolCallId": self.id, "errorText": error_text}]
        return []
