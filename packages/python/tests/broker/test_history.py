import asyncio

import pytest
from waiting import TIMEOUT_S, until


def shout(task, job):
    assert task.text() != "broken"
    return task.text().upper()


def test_get_task_returns_the_record_of_a_retained_task(hub, mailbox):
    hub.work(mailbox, shout, agent="crier")
    hub.request(mailbox, "hello", id="a", retain=True).result(TIMEOUT_S)
    record = until(lambda: hub.get_task(mailbox, "a", include_history=True).result(TIMEOUT_S).record)
    assert (record.task.text(), record.result.text(), record.result.executor) == ("hello", "HELLO", "crier")
    assert 0 < record.accepted_at_ms <= record.started_at_ms <= record.finished_at_ms
    assert hub.get_task(mailbox, "a").result(TIMEOUT_S).record is None


def test_search_applies_each_filter_and_reads_all_pages(hub, other, mailbox):
    hub.work(mailbox, shout, agent="crier")
    hub.request(mailbox, "first", id="a-1", type="note", context_id="thread").result(TIMEOUT_S)
    other.request(mailbox, "second", id="a-2", headers={"tenant": "acme"}).result(TIMEOUT_S)
    hub.request(mailbox, "broken", id="b", max_attempts=1).exception(TIMEOUT_S)

    def found(**filters):
        return sorted(record.task.id for record in hub.search(mailbox, page_size=1, **filters))

    until(lambda: found() == ["a-1", "a-2", "b"])
    assert found(type="note") == found(context_id="thread") == found(text="first") == ["a-1"]
    assert found(headers={"tenant": "acme"}) == found(requester=other._agent) == ["a-2"]
    assert found(id_prefix="a-") == found(states=["succeeded"], executor="crier") == ["a-1", "a-2"]
    assert found(executor="nobody") == found(until_ms=1) == found(since_ms=2**50) == []

    async def failed():
        results = hub.search(mailbox, states=["failed"])
        return [record.task.id async for record in results], results.gaps

    assert asyncio.run(failed()) == (["b"], [])
    with pytest.raises(ValueError, match="states must be a list of succeeded, failed"):
        hub.search(states="failed")
