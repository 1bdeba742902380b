"""Lets one program run with the adapter and without it."""

import agents
import httpx2
from openai import AsyncOpenAI

from agenthub.frameworks.openai_agents import Runner

# Loading the certificates would take longer than a trial.
TLS = httpx2.create_ssl_context()


def client_of(url):
    return AsyncOpenAI(api_key="unused", base_url=url, max_retries=0, http_client=httpx2.AsyncClient(verify=TLS))


def agent_of(world, name="a", *, chat=False, **options):
    """The model has the agent's name."""
    kind = agents.OpenAIChatCompletionsModel if chat else agents.OpenAIResponsesModel
    return agents.Agent(name, model=kind(name, client_of(world.url)), **options)


def by_agent(**models):
    return lambda request: models[request.model](request)


def report(request):
    return " | ".join(request.results)


def tool_of(world, name, **options):
    async def function() -> str:
        world.effect(name)
        return f"{name} is done"

    return agents.function_tool(function, name_override=name, **options)


def runner_of(world):
    return Runner if world.durable else agents.Runner


async def run(world, agent, given="Hello", *, events=None, state=None, **options):
    """With a list for the `events`, the run is streamed. Without the adapter, the program handles approvals itself."""
    options |= {"state": state} if world.durable else {}
    while True:
        if events is None:
            result = await runner_of(world).run(agent, given, **options)
        else:
            result = runner_of(world).run_streamed(agent, given, **options)
            events += [event async for event in result.stream_events()]
        if not result.interruptions:
            return result
        given, options = result.to_state(), options | {"context": None}
        for call in result.interruptions:
            if answer := world.answer(call.name, call.arguments):
                given.approve(call)
            else:
                given.reject(call, rejection_message=answer.reason or None)


async def output_of(*args, **options):
    return (await run(*args, **options)).final_output
