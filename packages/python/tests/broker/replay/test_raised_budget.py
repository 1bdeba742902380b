"""A replay that raises a spent budget."""

import pytest
from waiting import TIMEOUT_S, state_of, until

from agenthub import App, Retry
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
    assert (effects, budgets) == ({"find": 1, "read": 1}, [50, 80])
