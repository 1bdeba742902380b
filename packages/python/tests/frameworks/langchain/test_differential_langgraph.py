"""Graphs behave the same with `ainvoke`, with `run_turn`, and after a crash at each step."""

import asyncio
import operator
from dataclasses import dataclass, field
from functools import partial
from typing import Annotated

import openai
import pytest
from langchain.agents.middleware import HumanInTheLoopMiddleware, ModelCallLimitMiddleware, ToolCallLimitMiddleware
from langgraph.channels import EphemeralValue
from langgraph.errors import GraphRecursionError
from langgraph.func import entrypoint, task
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from langgraph.store.memory import InMemoryStore
from langgraph.types import Command, Overwrite, RetryPolicy, Send, interrupt
from mock_provider import Call, HttpError, turns
from plain_or_durable import agent_of, chat, echo, effect_tool, last_text, suspend, turn
from pydantic import BaseModel
from scripted import asking
from typing_extensions import TypedDict

from agenthub import current_job


class Log(TypedDict):
    log: Annotated[list, operator.add]


class Private(Log):
    secret: str


def saying(world, text):
    async def node(state):
        return {"log": [(await chat(world).ainvoke(text or state["log"][-1])).content]}

    return node


def confirm(state):
    return {"log": [interrupt("Sure?", response_schema=bool)]}


def chain(*nodes, schema=Log, **options):
    return StateGraph(schema, **options).add_sequence(list(zip("abc", nodes))).add_edge(START, "a")


def private_state(world):
    return chain(lambda state: {"secret": "fraud"}, saying(world, "no"), schema=Private, output_schema=Log)


def branches(world):
    graph = chain(saying(world, "a")).add_node("b", confirm).add_node("c", saying(world, "c"), defer=True)
    return graph.add_edge(START, "b").add_edge(["a", "b"], "c")


def map_reduce(world):
    graph = StateGraph(Log).add_node("a", saying(world, ""))
    return graph.add_conditional_edges(START, lambda state: [Send("a", {"log": [each]}) for each in "xy"])


def loop(world):
    return chain(saying(world, "a")).add_conditional_edges("a", lambda state: END if state["log"][1:] else "a")


def command(world):
    jump = Command(goto="z", update={"log": Overwrite(["new"])})
    return chain(saying(world, "old"), lambda state: jump).add_node("z", saying(world, ""))


def subgraph(world):
    return chain(chain(saying(world, "inner"), confirm).compile(), saying(world, "outer"))


def subgraph_without_checkpoints(world):
    inner = chain(lambda state: {"log": ["first"]}, saying(world, "inner"))
    return chain(inner.compile(checkpointer=False), confirm)


def synchronous_call_without_checkpoints(world):
    innermost = chain(lambda state: {"log": ["inner"]}).compile()
    inner = chain(innermost).compile(checkpointer=False)
    return chain(lambda state: inner.invoke(state), confirm)


def validated_state(world):
    class Validated(BaseModel):
        log: Annotated[list, operator.add]

    return chain(confirm, lambda state: {"log": [len(state.log)]}, schema=Validated)


@pytest.mark.parametrize(
    ("build", "log"),
    [
        pytest.param(private_state, ["no"], marks=pytest.mark.short),
        (branches, ["a", True, "c"]),
        (map_reduce, ["x", "y"]),
        (loop, ["a", "a"]),
        (command, ["new", "new"]),
        (subgraph, ["inner", True, "outer"]),
        (subgraph_without_checkpoints, ["first", "inner", True]),
        (synchronous_call_without_checkpoints, ["inner", True]),
        (validated_state, [True, 1]),
    ],
)
def test_a_graph(compare, build, log):
    async def program(world):
        return await turn(world, build(world).compile(), {"log": []})

    assert compare(program, echo).result == {"log": log}


def test_an_ephemeral_output_outlasts_a_node_without_an_update(compare):
    class Brief(TypedDict):
        note: Annotated[str, EphemeralValue]

    async def program(world):
        graph = chain(lambda state: {"note": "new"}, lambda state: None, schema=Brief)
        return await turn(world, graph.compile(), {"note": "old"})

    assert compare(program, echo).result == {"note": "new"}


def test_a_tool_node(compare):
    async def program(world):
        async def respond(state):
            return {"messages": [await chat(world).bind_tools(tools).ainvoke(state["messages"])]}

        graph = chain(respond, schema=MessagesState).add_node(ToolNode(tools := [effect_tool(world, "mail")]))
        graph.add_conditional_edges("a", tools_condition).add_edge("tools", "a")
        return last_text(await turn(world, graph.compile(), asking()))

    assert compare(program, turns(Call("mail"), echo)).result == "mail"


def test_an_agent_with_a_refusal(compare):
    async def program(world):
        agent = agent_of(world, [effect_tool(world, "pay")], [HumanInTheLoopMiddleware({"pay": True})])
        return last_text(await turn(world, agent, asking()))

    seen = compare(program, turns(Call("pay"), echo), answer=lambda *_: {"approved": False, "reason": "Later."})
    assert seen.result.endswith("Later.")


def test_an_approved_call_of_an_agent_in_a_tool_is_not_repeated(compare):
    async def program(world):
        async def delegate() -> str:
            """Delegates."""
            approvals = [HumanInTheLoopMiddleware({"pay": True})]
            return last_text(await agent_of(world, [effect_tool(world, "pay")], approvals).ainvoke(asking()))

        return last_text(await turn(world, agent_of(world, [delegate]), asking()))

    assert compare(program, turns(lambda request: Call(request.tools[0]), echo)).effects == [("pay", "")]


@pytest.mark.parametrize("key", ["", "order"])
def test_a_step_before_an_interrupt_runs_once_for_each_start_of_its_node(compare, key):
    async def program(world):
        async def act(name):
            effect = partial(world.effect, name)
            return await current_job().step(name, effect, key=key) if world.durable else effect()

        async def order(state):
            await act("quote")
            update = confirm(state)
            await act("pay")
            return update

        return await turn(world, chain(order).compile(), {"log": []})

    assert compare(program, echo).effects == [("quote",), ("quote",), ("pay",)]


@pytest.mark.parametrize("place", ["agent", "graph around it"])
def test_an_agent_without_checkpoints_does_not_repeat_its_tools(compare, place):
    async def program(world):
        checkpointer = False if place == "agent" else None
        agent = agent_of(world, [effect_tool(world, "pay")], output="text", checkpointer=checkpointer)
        inner = agent if place == "agent" else chain(agent, schema=MessagesState).compile(checkpointer=False)
        return last_text(await turn(world, chain(inner, schema=MessagesState).compile(), asking()))

    seen = compare(program, turns(Call("pay"), echo))
    assert seen.effects == [("pay", "")]
    assert seen.run.output == "pay"


LIMITS = {
    "tool calls of a run": (lambda: ToolCallLimitMiddleware(run_limit=1), 1),
    "model calls of a run": (lambda: ModelCallLimitMiddleware(run_limit=1), 1),
    "tool calls of a thread": (lambda: ToolCallLimitMiddleware(thread_limit=5), 2),
}


@pytest.mark.parametrize("is_subgraph", [False, True], ids=["graph", "subgraph"])
@pytest.mark.parametrize(("limit", "payments"), LIMITS.values(), ids=LIMITS)
def test_a_limit_keeps_its_count(compare, limit, payments, is_subgraph):
    async def program(world):
        agent = agent_of(world, [effect_tool(world, "pay")], [limit()])
        graph = chain(agent, schema=MessagesState).compile() if is_subgraph else agent
        return last_text(await turn(world, graph, asking()))

    assert len(compare(program, turns(Call("pay"), Call("pay"), "Done.")).effects) == payments


def test_an_answer_begins_a_new_run_for_a_limit(compare):
    async def program(world):
        middleware = [ToolCallLimitMiddleware(run_limit=1), HumanInTheLoopMiddleware({"pay": True})]
        return last_text(await turn(world, agent_of(world, [effect_tool(world, "pay")], middleware[::-1]), asking()))

    assert len(compare(program, turns(Call("pay"), Call("pay"), "Done.")).effects) == 2


def test_the_functional_api(compare):
    async def program(world):
        @task
        async def draft(topic):
            return (await chat(world).ainvoke(topic)).content

        @entrypoint()
        async def publish(topics):
            return [*await asyncio.gather(*map(draft, topics)), interrupt("Sure?", response_schema=bool)]

        return await turn(world, publish, ["x", "y"])

    assert compare(program, echo).result == ["x", "y", True]


def test_turns_that_start_in_another_order_each_time(compare):
    async def program(world):
        names = world.store["names"] = world.store.get("names", "xy")[::-1]
        graph = chain(saying(world, "")).compile()
        states = await asyncio.gather(*(turn(world, graph, {"log": [each]}) for each in names))
        await suspend(world)
        return {name: state["log"][-1] for name, state in zip(names, states)}

    assert compare(program, echo).result == {"x": "x", "y": "y"}


def test_a_retry_policy(compare):
    async def program(world):
        policy = RetryPolicy(initial_interval=0, jitter=False, retry_on=openai.InternalServerError)
        graph = StateGraph(Log).add_node("a", saying(world, "a"), retry_policy=policy).add_edge(START, "a")
        return await turn(world, graph.compile(), {"log": []})

    assert compare(program, lambda request: "ok" if request.repeats else HttpError(500)).result == {"log": ["ok"]}


@pytest.mark.parametrize(("reply", "kind"), [(HttpError(429), openai.RateLimitError), ("a", GraphRecursionError)])
def test_an_except_clause(compare, reply, kind):
    async def program(world):
        graph = chain(saying(world, "a")).add_edge("a", "a").compile().with_config(recursion_limit=3)
        with pytest.raises(kind):
            await turn(world, graph, {"log": []})
        return "caught"

    assert compare(program, turns(reply)).result == "caught"


@pytest.mark.parametrize(
    ("asks", "limit", "stops"), [(False, 3, True), (False, 4, False), (True, 1, True), (True, 2, False)]
)
def test_a_recursion_limit_ends_the_graph_at_the_same_node(compare, asks, limit, stops):
    async def program(world):
        first = confirm if asks else saying(world, "a")
        graph = chain(first, saying(world, "b"), saying(world, "c")).compile().with_config(recursion_limit=limit)
        try:
            return await turn(world, graph, {"log": []})
        except GraphRecursionError:
            return "stopped"

    assert (compare(program, echo).result == "stopped") == stops


@dataclass
class Cart:
    items: list = field(default_factory=list)


def test_a_declared_context(compare):
    def add(state, runtime):
        runtime.context.items.append("tea")

    async def program(world):
        graph = chain(add, confirm, lambda state, runtime: {"log": runtime.context.items}, context_schema=Cart)
        return await turn(world, graph.compile(), {"log": []}, context=Cart(), state=True)

    assert compare(program, echo).result == {"log": [True, "tea"]}


def test_a_store_in_memory(compare):
    def save(state, runtime):
        runtime.store.put(("users",), "ann", {"log": ["tea"]})

    async def program(world):
        graph = chain(save, confirm, lambda state, runtime: runtime.store.get(("users",), "ann").value)
        return await turn(world, graph.compile(store=InMemoryStore()), {"log": []})

    assert compare(program, echo).result == {"log": [True, "tea"]}
