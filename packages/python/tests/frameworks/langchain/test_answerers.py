import pytest
from approvers import by_amount, expect_restricted, refund, run_with
from langchain.agents import create_agent
from langchain.agents.middleware import HumanInTheLoopMiddleware
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import MessagesState, StateGraph
from langgraph.types import interrupt
from scripted import asking, call, model_of, reply

from agenthub.frameworks.deepagents import create_deep_agent
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langgraph import run_turn

RULES = {"refund": True}


def refunding():
    return model_of(reply("", call("refund", euros=40)), reply("Done."))


def plain(answerers, checkpointer=None):
    middleware = durable([HumanInTheLoopMiddleware(RULES)], answerers=answerers)
    return create_agent(refunding(), [refund], middleware=middleware, checkpointer=checkpointer)


def deep(answerers, checkpointer=None):
    return create_deep_agent(refunding(), [refund], interrupt_on=RULES, answerers=answerers, checkpointer=checkpointer)


def delegating(answerers, checkpointer=None):
    clerk = {"name": "clerk", "description": "Pays.", "system_prompt": "Pay.", "model": refunding()}
    model = model_of(reply("", call("task", description="Pay.", subagent_type="clerk")), reply("Done."))
    return create_deep_agent(
        model, [refund], subagents=[clerk], interrupt_on=RULES, answerers=answerers, checkpointer=checkpointer
    )


def outside(answerers):
    return create_agent(
        refunding(), [refund], middleware=[HumanInTheLoopMiddleware(RULES), *durable(answerers=answerers)]
    )


def graph_of(node):
    return StateGraph(MessagesState).add_node("node", node).set_entry_point("node").compile(InMemorySaver())


@pytest.mark.parametrize("create", [plain, deep, delegating])
def test_without_a_checkpointer(harness, create):
    agent = create(by_amount)
    expect_restricted(harness, lambda: agent.ainvoke(asking()))


@pytest.mark.parametrize("create", [plain, deep, delegating])
@pytest.mark.parametrize(("of_agent", "of_turn"), [(by_amount, None), (None, by_amount)])
def test_with_a_checkpointer(harness, create, of_agent, of_turn):
    agent = create(of_agent, InMemorySaver())
    expect_restricted(harness, lambda: run_turn(agent, asking(), answerers=of_turn))


def test_the_interrupt_of_a_node(harness):
    graph = graph_of(lambda state: {"messages": [interrupt("sales")]})
    ended = run_with(
        harness, lambda: run_turn(graph, asking(), answerers=lambda call: [f"group:{call.arguments}"]), "Hi"
    )
    assert ended.answerers == [["group:sales"]]


@pytest.mark.parametrize("create", [deep, outside])
def test_answerers_that_the_turn_would_miss_fail_the_task(harness, create):
    graph = graph_of(create(by_amount))
    assert "to `run_turn` too" in run_with(harness, lambda: run_turn(graph, asking())).result.error
