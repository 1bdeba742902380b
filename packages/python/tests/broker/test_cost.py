import asyncio

import pytest
from waiting import TIMEOUT_S, until

from agenthub import CostGroup, CostSum, Hub, RetryLater, task


@pytest.mark.parametrize("cost", [-1, 2**32, 1.5, True, "1"])
def test_an_invalid_cost_is_refused(cost):
    with pytest.raises(ValueError, match="a cost must be an integer"):
        task("a", cost=cost)


@pytest.fixture
def throttled(hub, mailbox):
    hub.set_throttle(mailbox, "100 cost/1h").result(TIMEOUT_S)
    yield mailbox
    hub.remove_throttle(mailbox).result(TIMEOUT_S)


def until_throttled(hub, mailbox, task_id):
    until(lambda: (found := hub.get_task(mailbox, task_id).result(TIMEOUT_S)) and found.waits_for == "throttle")


def test_a_reported_cost_of_zero_frees_the_throttle_after_a_failure_and_a_result(address, throttled):
    async def handler(task, job):
        job.report_cost(0)
        if job.attempt == 1:
            raise RuntimeError("the model has crashed")
        return task.cost

    async def main():
        async with Hub(address) as hub, asyncio.timeout(TIMEOUT_S):
            hub.work(throttled, handler)
            return [(await hub.request(throttled, cost=90, backoff_ms=1)).json() for _ in range(2)]

    assert asyncio.run(main()) == [90, 90]


def test_cost_is_summed_by_key_and_is_in_the_record(hub, mailbox):
    def handler(task, job):
        if task.fairness_key == "acme":
            job.report_cost(871)

    hub.work(mailbox, handler)
    for key in ("a-silent-one", "acme"):
        hub.request(mailbox, fairness_key=key, cost=3000).result(TIMEOUT_S)
    report = hub.cost(mailbox).result(TIMEOUT_S)
    assert report.groups == (CostGroup(1, 0, 871, 0, "acme"), CostGroup(1, 0, None, 0, "a-silent-one"))
    assert (report.total, report.gaps) == (CostSum(2, 0, 871, 0), ())
    report = hub.cost(mailbox, by="mailbox", fairness_key="acme", since_ms=1).result(TIMEOUT_S)
    assert report.groups == (CostGroup(1, 0, 871, 0, mailbox),)
    assert "not_started" in [gap.cause for gap in report.gaps]
    assert [record.reported_cost for record in hub.search(mailbox)] == [871, None]
    with pytest.raises(ValueError, match="fairness_key"):
        hub.cost(fairness_key="")


def test_reported_costs_add_up(hub, throttled):
    def handler(task, job):
        job.report_cost(40)
        job.report_cost(40)

    hub.work(throttled, handler)
    hub.request(throttled, cost=1).result(TIMEOUT_S)
    hub.publish(throttled, id="next", cost=50).result(TIMEOUT_S)
    until_throttled(hub, throttled, "next")


def test_a_wrapped_hold_stops_the_other_tasks_of_the_mailbox(hub, mailbox):
    started = []

    def handler(task, job):
        started.append(task.id)
        raise RuntimeError("no answer") from RetryLater(3600, hold_mailbox=True)

    for task_id in "first", "second":
        hub.publish(mailbox, id=task_id).result(TIMEOUT_S)
    hub.work(mailbox, handler, concurrency=1)
    until_throttled(hub, mailbox, "second")
    assert started == ["first"]
