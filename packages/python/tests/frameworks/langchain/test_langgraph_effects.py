"""The effects of nodes: their idempotency keys, their interrupts, and their errors."""

import asyncio
import contextlib
import uuid
from typing import Annotated

import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import HumanInTheLoopMiddleware, ToolRetryMiddleware
from langchain_core.messages import HumanMessage
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import InjectedState, ToolNode, ToolRuntime
from langgraph.runtime import get_runtime
from langgraph.types import interrupt
from scripted import asking, call, model_of, reply

from agenthub import TaskFailedError, current_job
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langgraph import run_turn
from agenthub.frameworks.langgraph._turn import Turn

pytestmark = pytest.mark.short


def graph_of(*nodes, checkpointer=None):
    graph = StateGraph(MessagesState).add_sequence([(f"n{index}", node) for index, node in enumerate(nodes)])
    return graph.add_edge(START, "n0").compile(checkpointer)


def handler_of(graph):
    async def handler(task, job):
        return str((await run_turn(graph, asking()))["messages"][-1].text)

    return handler


class Bank:
    """Ignores a key that it knows. The first response for two euros gets lost."""

    def __init__(self):
        self.refunds, errors = {}, [ConnectionError()]

        def refund(euros: int, runtime: ToolRuntime, state: Annotated[dict, InjectedState]) -> str:
            """Refunds."""
            self.refunds.setdefault(current_job().step_key, euros)
            if euros == 2 and errors:
                raise errors.pop()
            return "refunded"

        def script(messages):
            calls = (call("refund", uuid.uuid4().hex, euros=each) for each in (1, 1, 2))
            return reply("Done.") if messages[1:] else reply("", *calls)

        self.tools, self.model = [refund], model_of(script=script)

    async def respond(self, state):
        return {"messages": [await self.model.ainvoke(state["messages"])]}

    def agent(self, **options):
        return create_agent(self.model, self.tools, **options)


GRAPHS = {
    "tool node": lambda bank, saver: graph_of(bank.respond, ToolNode(bank.tools), checkpointer=saver),
    "agent": lambda bank, saver: bank.agent(checkpointer=saver),
    "retry": lambda bank, saver: bank.agent(checkpointer=saver, middleware=[ToolRetryMiddleware(initial_delay=0)]),
    "subgraph": lambda bank, saver: graph_of(bank.agent(), checkpointer=saver),
    "no checkpoints": lambda bank, saver: graph_of(bank.agent(checkpointer=False), checkpointer=saver),
}


@pytest.mark.parametrize("kind", GRAPHS)
def test_each_parallel_tool_call_has_its_own_key_in_every_run(harness, kind):
    harness.run(handler_of(GRAPHS[kind](bank := Bank(), InMemorySaver())), "type:a")
    assert sorted(bank.refunds.values()) == [1, 1, 2]


def test_a_step_that_may_have_begun_with_one_key_keeps_it(harness, monkeypatch):
    async def without_places(turn, *arguments, run=Turn._try):
        return {name: each for name, each in (await run(turn, *arguments)).items() if name != "has_places"}

    async def pay(state):
        keys.append(current_job().step_key)
        monkeypatch.undo()
        if current_job().attempt == 1:
            raise ConnectionError

    keys, graph = [], StateGraph(MessagesState).add_node("a", pay).add_node("b", pay)
    monkeypatch.setattr(Turn, "_try", without_places)
    harness.run(handler_of(graph.add_edge(START, "a").add_edge(START, "b").compile(InMemorySaver())), "type:a")
    assert len(keys) > 2
    assert len(set(keys)) == 1


class Shop:
    """Its first answer deploys a graph without the interrupt."""

    def __init__(self):
        self.payments, self.asks = [], True

    def refuse(self, question):
        self.asks = False
        return False

    def is_refused(self):
        return self.asks and not interrupt("Pay?", response_schema=bool)

    async def with_key(self, state):
        if not self.is_refused():
            self.payments.append(current_job().step_key)

    async def with_step(self, state):
        if not self.is_refused():
            await current_job().step("pay", lambda: self.payments.append(40))

    def deciding(self, state):
        return {"messages": [HumanMessage("no" if self.is_refused() else "yes")]}

    def paying(self, state):
        self.payments += [40] * (state["messages"][-1].text == "yes")

    def agent(self, **options):
        async def pay() -> None:
            """Pays."""
            await self.with_key(None)

        return create_agent(model_of(reply("", call("pay")), reply("Done.")), [pay], **options)


REMOVALS = {
    "key": lambda shop: [shop.with_key],
    "step": lambda shop: [shop.with_step],
    "later node": lambda shop: [shop.deciding, shop.paying],
    "subgraph": lambda shop: [graph_of(shop.with_key)],
    "tool": lambda shop: [shop.agent()],
}


@pytest.mark.parametrize("kind", REMOVALS)
def test_a_removed_interrupt_holds_the_task_before_the_effect(harness, kind):
    graph = graph_of(*REMOVALS[kind](shop := Shop()), checkpointer=InMemorySaver())
    with pytest.raises(AssertionError, match="is held: .*the answer to its interrupt.*job.version"):
        harness.run(handler_of(graph), "type:a", answers=shop.refuse)
    assert shop.payments == []


def test_a_node_may_read_its_key_before_its_interrupt(harness):
    def pay(state):
        key = current_job().step_key
        return {"messages": [HumanMessage(key if interrupt("Pay?") and interrupt("Sure?") else "")]}

    graph = graph_of(pay, checkpointer=InMemorySaver())
    assert harness.run(handler_of(graph), "type:a", answers=[True, True]).result.text()


def test_a_refused_tool_does_not_run_after_the_removal_of_its_rule(harness):
    def pay() -> None:
        """Pays."""
        payments.append(40)

    def refuse(question):
        approvals.interrupt_on.clear()
        return {"decisions": [{"type": "reject"}]}

    payments, approvals = [], HumanInTheLoopMiddleware({"pay": True})
    model = model_of(reply("", call("pay")), reply("Done."))
    agent = create_agent(model, [pay], middleware=[approvals], checkpointer=InMemorySaver())
    with pytest.raises(AssertionError, match="is held: the tool 'pay' would run"):
        harness.run(handler_of(agent), "type:a", answers=refuse)
    assert payments == []


@pytest.mark.parametrize("items", [[], ["tea"]])
def test_a_failed_step_is_held_only_if_a_finished_node_has_changed_the_context(harness, items):
    async def add(state):
        get_runtime().context["cart"] += items

    async def fail(state):
        await asyncio.sleep(0.1)
        if current_job().attempt == 1:
            raise ConnectionError

    async def handler(task, job):
        await run_turn(graph, asking(), context={"cart": []}, state=["cart"])

    graph = StateGraph(MessagesState).add_node(add).add_node(fail).add_edge(START, "add").add_edge(START, "fail")
    graph = graph.compile(InMemorySaver())
    with pytest.raises(AssertionError, match="is held: the context") if items else contextlib.nullcontext():
        harness.run(handler, "type:a")


@pytest.mark.parametrize("has_turn", [False, True])
@pytest.mark.parametrize("undoes", [False, True])
def test_a_tool_runs_again_unless_its_error_was_compensated(harness, has_turn, undoes):
    log, errors = [], [RuntimeError("a passing error")]

    async def charge(seat: int) -> None:
        """Charges."""
        if seat == 2 and errors:
            await asyncio.sleep(0.1)
            raise errors.pop()
        log.append(seat)

    model = model_of(reply("", *(call("charge", str(each), seat=each) for each in (1, 2, 3))), reply("Booked."))
    agent = create_agent(model, [charge], middleware=durable(), checkpointer=InMemorySaver() if has_turn else None)

    async def handler(task, job):
        try:
            await (run_turn(agent, asking()) if has_turn else agent.ainvoke(asking()))
        except Exception:
            if undoes:
                await job.step("release", lambda: log.append(0))
            raise

    with pytest.raises(TaskFailedError, match="not retried") if undoes else contextlib.nullcontext():
        harness.run(handler, "type:a")
    assert sorted(log) == ([0, 1, 3] if undoes else [1, 2, 3])
