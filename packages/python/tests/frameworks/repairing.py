"""Replays the dead letters of agents from a step."""

import asyncio

import pytest

from agenthub import PermanentError, TaskFailedError, current_job
from agenthub.v1.admin_pb2 import ReplayFromStepRequest


def from_step(hub, mailbox, task_id, step, confirmations=()):
    task_ids = [task_id] if task_id else []
    request = ReplayFromStepRequest(mailbox=mailbox, task_ids=task_ids, step=step, confirmations=confirmations)
    return hub._link.call(lambda: hub._link.admin.ReplayFromStep, request)


def assert_repaired(hub, mailbox, run_agent, expected):
    """`run_agent(euros)` asks for one approval, which is refused before the correction."""
    euros = 40

    def handler(task, job):
        result = run_agent(euros)
        if euros == 40:
            raise PermanentError("the amount is wrong")
        return result

    def finish(task_id, after=0):
        questions = []
        for event in hub.events(mailbox, task_id, after=after):
            if event.kind == "question":
                questions.append(event.content.json()["arguments"])
                hub.answer(mailbox, task_id, {"approved": euros > 40}, question=event.number).result()
        return event, questions

    hub.work(mailbox, handler)
    hub.publish(mailbox, id="old", retain=True).result()
    failure, _ = finish("old")
    assert "the amount is wrong" in failure.result.error
    euros = 400
    step = next(each.id for each in hub.steps(mailbox, "old").result() if each.name.startswith("model"))
    [listed] = from_step(hub, mailbox, "old", step).tasks
    assert from_step(hub, mailbox, "old", step, [listed.confirmation]).tasks
    hub.publish(mailbox, id="new", retain=True).result()
    for end, questions in (finish("old", failure.number), finish("new")):
        assert end.result.error == ""
        assert end.result.json() == expected
        assert questions == [{"euros": 400}]
    assert not hub.get_task(mailbox, "old", include_history=True).result().replay_warnings


async def pay_over_budget(euros: int = 40) -> str:
    """A tool whose step gets no record, because the budget stops the tool after its payment."""
    return await current_job().step("write-receipt", lambda: "Paid.", cost=1_000_000)


def assert_group(hub, mailbox, run_agent, *, skips=""):
    """Fails a task in or after the coroutine `run_agent()`. A group lists it, or gives the reason `skips`."""

    async def handler(task, job):
        await run_agent()
        raise PermanentError("the answer is wrong")

    async def fail():
        hub.work(mailbox, handler)
        await hub.request(mailbox, max_attempts=1, budget=10_000)

    with pytest.raises(TaskFailedError, match=r"budget|the answer is wrong|tripwire"):
        asyncio.run(fail())
    group = from_step(hub, mailbox, None, "model#last")
    if skips:
        assert [skips in each.reason for each in group.skipped] == [True], group
    else:
        assert not group.skipped
        [listed] = group.tasks
        assert bool(listed.cautions) == (len(listed.calls) > 1), listed
