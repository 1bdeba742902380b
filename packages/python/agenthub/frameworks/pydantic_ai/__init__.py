"""Runs a Pydantic AI agent durably inside a handler. Needs the extra `pydantic-ai`."""

from agenthub.frameworks._shared.versions import require_versions

require_versions("pydantic-ai")

from agenthub.frameworks.pydantic_ai._capability import AgentHubDurability

__all__ = ["AgentHubDurability"]
