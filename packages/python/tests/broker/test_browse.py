import asyncio
import socket

import grpc
import pytest
from waiting import TIMEOUT_S, round_trip, until

from agenthub import Hub, HubError, task


def test_get_task_returns_state_cause_payload_and_kept_result(hub, mailbox):
    assert hub.get_task(mailbox, "a").result(TIMEOUT_S) is None
    request = hub.request(mailbox, "text", id="a", keep_result=True, priority="high")
    hub.publish(mailbox, "text", id="a").result(TIMEOUT_S)
    queued = hub.get_task(mailbox, "a", include_task=True).result(TIMEOUT_S)
    assert (queued.state, queued.waits_for, queued.priority) == ("queued", "no_worker", "high")
    assert (queued.task.text(), queued.result, queued.deadline_ms) == ("text", None, None)
    hub.work(mailbox, lambda task, job: "done")
    request.result(TIMEOUT_S)
    assert hub.get_task(mailbox, "a", include_result=True).result(TIMEOUT_S).result.text() == "done"


def test_list_tasks_filters_and_reads_all_pages_with_and_without_asyncio(hub, mailbox):
    tasks = [task(mailbox, id=name) for name in "abcde"]
    hub.publish_batch([*tasks, task(mailbox, id="later", delay_s=600, context_id="thread")]).result(TIMEOUT_S)
    hub.publish(mailbox, id="a").result(TIMEOUT_S)

    async def queued():
        return [each.id async for each in hub.list_tasks(mailbox, states=["queued"], page_size=2)]

    assert asyncio.run(queued()) == list("abcde")
    assert [each.id for each in hub.list_tasks(mailbox, page_size=2)] == [*"abcde", "later"]
    assert [each.id for each in hub.list_tasks(mailbox, context_id="thread")] == ["later"]
    with pytest.raises(ValueError, match="states must be a list"):
        hub.list_tasks(states="dead")


def test_list_agents_names_the_workers_with_a_prefix(hub, mailbox):
    for agent in "crew-ann", "crew-bob", "stranger":
        hub.work(mailbox, print, concurrency=3, agent=agent, types=["text"])
    round_trip(hub)
    found = [(each.agent, each.mailbox, each.window, each.types) for each in hub.list_agents("crew-", page_size=1)]
    assert found == [("crew-ann", mailbox, 3, ("text",)), ("crew-bob", mailbox, 3, ("text",))]


def test_a_refused_query_raises_a_hub_error(hub):
    with pytest.raises(HubError) as raised:
        hub.get_task("to", "").result(TIMEOUT_S)
    assert raised.value.code == grpc.StatusCode.INVALID_ARGUMENT


def test_a_hub_with_a_connect_timeout_raises_if_no_broker_answers(address, caplog):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        nobody = f"127.0.0.1:{unused.getsockname()[1]}"
        with pytest.raises(HubError, match=f"^no broker at {nobody}: ") as raised:
            Hub(nobody, connect_timeout_s=0.1)
        with Hub(nobody):
            until(lambda: "`agenthub serve` starts one" in caplog.text)
    assert raised.value.code == grpc.StatusCode.UNAVAILABLE
    Hub(address, connect_timeout_s=TIMEOUT_S).close()


def test_list_tasks_filters_for_held_tasks(hub, mailbox):
    newer = hub.work(mailbox, lambda task, job: job.ask("OK?", answer=object), version=2)
    hub.publish(mailbox, id="later", delay_ms=3_600_000).result(TIMEOUT_S)
    hub.publish(mailbox, id="held").result(TIMEOUT_S)
    until(lambda: list(hub.list_tasks(mailbox, states=["suspended"])))
    newer.close()
    hub.work(mailbox, lambda task, job: None)
    hub.answer(mailbox, "held", "yes").result(TIMEOUT_S)
    [info] = until(lambda: list(hub.list_tasks(mailbox, held=True)))
    assert info.id == "held"
    assert "version 2" in info.hold.reason
