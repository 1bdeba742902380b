"""Adapters that record the model calls and tool calls of an agent framework as steps. Each needs its own extra."""
