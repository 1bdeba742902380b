"""Reaches the sub-agents of Deep Agents, which don't get the middleware of their parent."""

import functools
import sys
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from langchain.agents.middleware import ModelRequest, ToolCallRequest
from langchain_core.language_models import BaseChatModel

from agenthub.frameworks._shared.refusals import began_in_version_1
from agenthub.frameworks.langchain._calls import Call, Hook, Settings, open_call
from agenthub.frameworks.langchain._listener import current_listener
from agenthub.frameworks.langchain._middleware import Middleware, ModelSteps, ToolSteps
from agenthub.frameworks.langchain._threads import shield_sync_tool


class SubAgentSteps(Middleware):
    """Records the calls of an agent that runs in a tool of a durable agent. Elsewhere, it only passes calls on."""

    def wrap_model_call(self, request: ModelRequest[Any], handler: Hook) -> Any:
        settings = parent_settings()
        return ModelSteps(settings).wrap_model_call(request, handler) if settings else handler(request)

    async def awrap_model_call(self, request: ModelRequest[Any], handler: Hook) -> Any:
        settings = parent_settings()
        return await (ModelSteps(settings).awrap_model_call(request, handler) if settings else handler(request))

    def wrap_tool_call(self, request: ToolCallRequest, handler: Hook) -> Any:
        settings = parent_settings()
        return ToolSteps(settings).wrap_tool_call(request, handler) if settings else handler(request)

    async def awrap_tool_call(self, request: ToolCallRequest, handler: Hook) -> Any:
        settings, inner = parent_settings(), functools.partial(shield_sync_tool, handler)
        return await (ToolSteps(settings).awrap_tool_call(request, inner) if settings else handler(request))


def parent_settings() -> Settings | None:
    """In replay version 1, the tools of a sub-agent have no steps, and keep the idempotency key of the parent's tool."""
    call = current_listener.get()
    if not isinstance(call, Call) or not call.tool_key or began_in_version_1(call.job) or open_call():
        return None
    # The parent's declaration of state covers only the parent's context.
    return Settings(replace(call.options, state=None, output=None), call.settings.types)


def register_for_subagents() -> None:
    """A harness profile adds middleware to all agents of a provider. A sub-agent that it misses is one step."""
    if "deepagents" in sys.modules:
        for provider in set(default_providers(BaseChatModel)):
            register_profile(provider)


def default_providers(base: type[object]) -> Iterator[str]:
    """LangChain derives the provider of a model from the name of its class, unless the class names another one."""
    for kind in base.__subclasses__():
        if (name := kind.__name__.removeprefix("Chat").removesuffix("Chat").lower()).isidentifier():
            yield name
        yield from default_providers(kind)


@functools.cache
def register_profile(provider: str) -> None:
    deepagents = sys.modules["deepagents"]
    deepagents.register_harness_profile(provider, deepagents.HarnessProfile(extra_middleware=[SubAgentSteps()]))
