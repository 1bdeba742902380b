"""Builds and runs the programs of the differential tests, with or without the adapter."""

import httpx2
import openai
from langchain.agents import create_agent
from langchain_openai import ChatOpenAI
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.types import Command
from scripted import asking

from agenthub import current_job
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langgraph import run_turn

THREAD = {"configurable": {"thread_id": "1"}}
# Loading the certificates for each client would take most of a test's time.
TLS = httpx2.create_ssl_context()


def chat(world, name="main", **fields):
    clients = {
        "http_client": openai.DefaultHttpxClient(verify=TLS),
        "http_async_client": openai.DefaultAsyncHttpxClient(verify=TLS),
    }
    fields = {"use_responses_api": False, "stream_usage": True} | clients | fields
    return ChatOpenAI(model=name, base_url=world.url, api_key="unused", max_retries=0, **fields)


def agent_of(world, tools=(), middleware=(), *, model=None, state=None, output=None, **arguments):
    middleware = durable(middleware, state=state, output=output) if world.durable else middleware
    return create_agent(model or chat(world), list(tools), middleware=middleware, **arguments)


def effect_tool(world, name):
    def act(item: str = "") -> str:
        """Acts."""
        world.effect(name, item)
        return f"{name} {item}".strip()

    act.__name__ = name
    return act


def echo(request):
    return " | ".join(request.results) or request.prompt


def last_text(state):
    return str(state["messages"][-1].text)


async def talk(world, agent, input="Hello", **options):
    """Returns the final state. Without the adapter, approvals need a checkpointer and a loop."""
    input = asking(input) if isinstance(input, str) else input
    if world.durable:
        return await agent.ainvoke(input, **options)
    return await resuming(world, agent.copy({"checkpointer": InMemorySaver()}), input, **options)


async def turn(world, graph, input, *, state=None, **options):
    graph = graph.copy({"checkpointer": world.store.setdefault("checkpoints", InMemorySaver())})
    if world.durable:
        return await run_turn(graph, input, state=state, **options)
    return await resuming(world, graph.copy({"checkpointer": InMemorySaver()}), input, **options)


async def resuming(world, graph, input, **options):
    def decision(action):
        answer = world.answer(action["name"], action["args"])
        return {"type": "approve"} if answer else {"type": "reject", "message": answer.reason}

    def answer(value):
        if not isinstance(value, dict):
            return True
        return decision(value) if "args" in value else {"decisions": list(map(decision, value["action_requests"]))}

    state = await graph.ainvoke(input, THREAD, **options)
    while isinstance(state, dict) and "__interrupt__" in state:
        answers = {each.id: answer(each.value) for each in state["__interrupt__"]}
        state = await graph.ainvoke(Command(resume=answers), THREAD, **options)
    return state


async def suspend(world):
    if world.durable:
        await current_job().ask("Continue?", answer=object)
