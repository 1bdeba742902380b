import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import after_agent, after_model
from langchain.agents.structured_output import ToolStrategy
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, MessagesState, StateGraph
from pydantic import BaseModel
from repairing import assert_group, from_step, pay_over_budget
from scripted import asking, call, model_of, reply, run

from agenthub import PermanentError
from agenthub.frameworks.deepagents import create_deep_agent
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langgraph import run_turn


def test_a_replay_can_begin_only_after_the_last_checkpoint(hub, mailbox):
    graph = create_agent(model_of(reply("Prose.")), checkpointer=InMemorySaver())

    async def handler(task, job):
        await run_turn(graph, asking())
        await job.step("parse", lambda: None)
        raise PermanentError("no JSON")

    failed = run(hub, handler, mailbox=mailbox)
    assert "saved state" in from_step(hub, mailbox, failed.id, "node:model").skipped[0].reason
    assert from_step(hub, mailbox, failed.id, "parse").tasks


def test_a_failed_node_may_have_saved_the_results_of_its_steps(hub, mailbox):
    async def handler(task, job):
        async def extract(state):
            await job.step("model", lambda: 40)

        async def check(state):
            raise PermanentError("a wrong amount")

        inner = StateGraph(MessagesState).add_sequence([extract, check]).add_edge(START, "extract").compile()
        outer = StateGraph(MessagesState).add_node("inner", inner).add_edge(START, "inner")
        await run_turn(outer.compile(InMemorySaver()), asking())

    failed = run(hub, handler, mailbox=mailbox)
    assert "saved state" in from_step(hub, mailbox, failed.id, "model").skipped[0].reason


class Amount(BaseModel):
    euros: int


def hook(state, runtime):
    return None


PAY, ANSWER = call("pay_over_budget"), call("Amount", "call_1", euros=40)


@pytest.mark.parametrize("name", [None, "clerk"])
@pytest.mark.parametrize(
    ("calls", "decorator", "skips"),
    [
        ([PAY], after_agent, "called a tool"),
        ([PAY, ANSWER], after_agent, "called a tool"),
        ([], after_agent, "finished steps"),
        ([ANSWER], after_model, ""),
        ([], after_model, ""),
    ],
)
def test_a_group_keeps_a_response_that_has_called_a_tool(hub, mailbox, name, calls, decorator, skips):
    agent = create_agent(
        model_of(reply("Prose.", *calls)),
        [pay_over_budget],
        middleware=durable([decorator(hook)]),
        response_format=ToolStrategy(Amount) if ANSWER in calls else None,
        name=name,
    )
    assert_group(hub, mailbox, lambda: agent.ainvoke(asking()), skips=skips)


@pytest.mark.parametrize(("calls", "skips"), [([PAY], '"model:payer" has called a tool'), ([], "")])
def test_a_group_judges_the_last_response_of_a_deep_agent_or_its_sub_agent(hub, mailbox, calls, skips):
    payer = {"name": "payer", "description": "Pays.", "system_prompt": "Pay.", "tools": [pay_over_budget]}
    agent = create_deep_agent(
        model_of(reply("", call("task", description="Pay.", subagent_type="payer")), reply("Prose.")),
        subagents=[payer | {"model": model_of(reply("Paid.", *calls))}],
        name="clerk",
    )
    assert_group(hub, mailbox, lambda: agent.ainvoke(asking()), skips=skips)
