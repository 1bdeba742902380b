"""Builds the agents of the differential tests, with or without the adapter."""

import httpx2
from openai import AsyncOpenAI
from pydantic_ai import Agent, ToolDenied
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agenthub.frameworks.pydantic_ai import AgentHubDurability

# Loading the certificates for each client would take most of a test's time.
TLS = httpx2.create_ssl_context()


def model_of(world, name="mock", api=OpenAIChatModel, **options):
    http = httpx2.AsyncClient(verify=TLS, trust_env=False)
    client = AsyncOpenAI(base_url=world.url, api_key="unused", max_retries=0, http_client=http)
    return api(name, provider=OpenAIProvider(openai_client=client), **options)


def agent_of(world, *capabilities, state=None, stream=None, **options):
    def decision(call):
        answer = world.answer(call.tool_name, call.args_as_dict())
        return ToolDenied(answer.reason) if answer.reason else answer.approved

    def ask(ctx, requests):
        approvals = {call.tool_call_id: decision(call) for call in requests.approvals}
        return requests.build_results(approvals=approvals) if approvals else None

    last = AgentHubDurability(state=state, stream=stream) if world.durable else HandleDeferredToolCalls(ask)
    return Agent(**{"model": model_of(world)} | options, capabilities=[*capabilities, last])


def pay_tool(world):
    def pay(euros: int = 1):
        world.effect("paid", euros)
        world.store["paid"] = True
        return f"paid {euros}"

    return pay


def is_first(world, name="decision"):
    """A decision that a later run of the handler would make differently."""
    world.store[name] = world.store.get(name, 0) + 1
    return world.store[name] == 1


def report(request):
    """A reply that shows what the model has got."""
    return "; ".join(request.results) or request.prompt
