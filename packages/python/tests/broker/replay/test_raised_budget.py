"""A replay that raises a spent budget."""

import pytest
from waiting import TIMEOUT_S, state_of, until

from agenthub import App, Retry, StepError
from agenthub.v1.admin_pb2 import ReplayDeadLettersRequest


@pytest.mark.parametrize("retry", [False, Retry(3)])
def test_a_task_continues_at_the_refused_step(hub, mailbox, effects, retry):
    app, budgets = App(step_retry=retry), []

    @app.handler(mailbox)
    def handler(task, job):
        budgets.append(task.budget)
        job.step("agent", lambda: [job.step(name, effects.does(name), cost=40) for name in ("find", "read")])

    app.attach(hub)
    assert "with a higher budget" in str(hub.request(mailbox, id="a", budget=50).exception(TIMEOUT_S))
    hub._link.call(lambda: hub._link.admin.ReplayDeadLetters, ReplayDeadLettersRequest(mailbox=mailbox, budget=80))
    until(lambda: state_of(hub, mailbox, "a") == "succeeded")
    assert effects == {"find": 1, "read": 1}
    assert budgets == [50, 80]


@pytest.mark.parametrize("retry", [False, Retry(3)])
def test_subtasks_continue_although_their_failures_were_caught(hub, mailbox, retry):
    app, reports = App(step_retry=retry), []

    def search(job, key):
        try:
            return job.step("tool", lambda: job.request(f"{mailbox}-child").result().text(), key=key)
        except StepError:
            return "nothing"

    @app.handler(mailbox)
    def handler(task, job):
        found = [search(job, key) for key in "ab"]
        job.step("model", lambda: reports.append(found), cost=40)

    app.handler(f"{mailbox}-child")(lambda task, job: job.step("model", lambda: "found", cost=40))
    app.attach(hub)
    assert "with a higher budget" in str(hub.request(mailbox, id="a", budget=10).exception(TIMEOUT_S))
    request = ReplayDeadLettersRequest(mailbox=mailbox, budget=120, confirm=True)
    hub._link.call(lambda: hub._link.admin.ReplayDeadLetters, request)
    until(lambda: state_of(hub, mailbox, "a") == "succeeded")
    assert reports == [["found", "found"]]


def test_subtasks_outside_steps_continue_although_their_failures_were_caught(hub, mailbox):
    reports = []

    def handler(task, job):
        succeeded = [job.request(f"{mailbox}-child", key=key).exception() is None for key in "ab"]
        job.step("model", lambda: reports.append(succeeded), cost=40)

    hub.work(f"{mailbox}-child", lambda task, job: job.step("model", lambda: "found", cost=40))
    hub.work(mailbox, handler)
    assert "with a higher budget" in str(hub.request(mailbox, id="a", budget=10).exception(TIMEOUT_S))
    request = ReplayDeadLettersRequest(mailbox=mailbox, budget=120, confirm=True)
    hub._link.call(lambda: hub._link.admin.ReplayDeadLetters, request)
    until(lambda: state_of(hub, mailbox, "a") == "succeeded")
    assert reports == [[True, True]]
