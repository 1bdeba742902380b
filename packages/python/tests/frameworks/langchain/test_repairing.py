from langchain.agents import create_agent
from langgraph.checkpoint.memory import InMemorySaver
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
