"""Adapters that record the model calls and tool calls of an agent framework as steps. Each needs its own extra."""

from agenthub.frameworks._shared import ModelUsage, StreamStalled, run_key

__all__ = ["ModelUsage", "StreamStalled", "run_key"]
