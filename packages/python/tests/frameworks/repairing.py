"""Compares the replay of an agent from its first model call with a new task."""

from agenthub import PermanentError
from agenthub.v1.admin_pb2 import ReplayFromStepRequest


def from_step(hub, mailbox, task_id, step, confirmations=()):
    request = ReplayFromStepRequest(mailbox=mailbox, task_ids=[task_id], step=step, confirmations=confirmations)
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
                hub.answer(mailbox, task_id, {"approved": euros > 40}).result()
        return event, questions

    hub.work(mailbox, handler, defaults="0.5")
    hub.publish(mailbox, id="old", retain=True).result()
    failure, _ = finish("old")
    assert "the amount is wrong" in failure.result.error
    euros = 400
    step = next(each.id for each in hub.steps(mailbox, "old").result() if each.name.startswith("model"))
    [listed] = from_step(hub, mailbox, "old", step).tasks
    assert from_step(hub, mailbox, "old", step, [listed.confirmation]).tasks
    hub.publish(mailbox, id="new", retain=True).result()
    for end, questions in (finish("old", failure.number), finish("new")):
        assert (end.result.error, end.result.json(), questions) == ("", expected, [{"euros": 400}])
    assert not hub.get_task(mailbox, "old", include_history=True).result().replay_warnings
