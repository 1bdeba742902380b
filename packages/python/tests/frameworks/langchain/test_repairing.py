from langchain.agents import create_agent
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, MessagesState, StateGraph
from repairing import from_step
from scripted import asking, model_of, reply, run

from agenthub import PermanentError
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
