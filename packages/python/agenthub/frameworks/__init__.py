"""Adapters that record the model calls and tool calls of an agent framework as steps. Each needs its own extra."""

from agenthub.frameworks._shared import ModelUsage, StreamStalled, run_key, run_output
from agenthub.frameworks._shared.approvers import ApprovalRequest, ToolDecision, approvals

__all__ = ["ApprovalRequest", "ModelUsage", "StreamStalled", "ToolDecision", "approvals", "run_key", "run_output"]
