import asyncio
from datetime import datetime

import pytest
from waiting import TIMEOUT_S, until

from agenthub import HubError, PermanentError, ReplayResult, Throttle


def test_a_paused_mailbox_holds_its_tasks_until_it_is_resumed(hub, mailbox):
    assert [hub.pause(mailbox).result(TIMEOUT_S) for _ in range(2)] == [True, False]
    hub.work(mailbox, lambda task, job: task.text())
    request = hub.request(mailbox, "hello", id="held")
    until(lambda: (info := hub.get_task(mailbox, "held").result(TIMEOUT_S)) and info.waits_for == "paused")
    assert hub.resume(mailbox).result(TIMEOUT_S)
    assert request.result(TIMEOUT_S).text() == "hello"


def test_a_throttle_is_set_listed_and_removed(hub, mailbox):
    throttle = hub.set_throttle(mailbox, 5, "60/minute").result(TIMEOUT_S)
    assert throttle == Throttle(mailbox, ("5", "60/1m"))
    assert throttle in hub.list_throttles().result(TIMEOUT_S)
    assert [hub.remove_throttle(mailbox).result(TIMEOUT_S) for _ in range(2)] == [True, False]
    with pytest.raises(HubError, match='"many" is not accepted'):
        hub.set_throttle(mailbox, "many").result(TIMEOUT_S)


def test_dead_letters_are_listed_replayed_and_deleted(hub, mailbox):
    def refuse(task, job):
        raise PermanentError("no")

    hub.work(mailbox, refuse)
    hub.request(mailbox, id="a").exception(TIMEOUT_S)
    hub.request(mailbox, id="b", no_replay=True).exception(TIMEOUT_S)
    hub.pause(mailbox).result(TIMEOUT_S)
    assert hub.delete_dead_letters(mailbox, iter([])).result(TIMEOUT_S) == 0
    assert hub.replay_dead_letters(mailbox, []).result(TIMEOUT_S) == ReplayResult(0, 0, 0, "")
    with pytest.raises(ValueError, match="ids"):
        hub.delete_dead_letters(mailbox, "a")
    with pytest.raises(HubError, match="1 dead letter") as refusal:
        hub.replay_dead_letters(mailbox, ["a"], budget=5).result(TIMEOUT_S)
    assert refusal.value.field == "budget"
    result = hub.replay_dead_letters(mailbox, "all").result(TIMEOUT_S)
    assert (result.replayed, result.skipped, result.skipped_reruns) == (1, 1, 0)
    assert "no_replay" in result.warning
    [letter] = hub.list_dead_letters(mailbox)
    assert hub.delete_dead_letters(letter.mailbox, ["a", "b"]).result(TIMEOUT_S) == 1


def test_tasks_are_selected_by_their_fairness_key(hub, mailbox):
    def refuse(task, job):
        raise PermanentError("no")

    hub.work(mailbox, refuse)
    for key in "abc":
        hub.request(mailbox, id=key, fairness_key=key).exception(TIMEOUT_S)
    hub.pause(mailbox).result(TIMEOUT_S)
    for select in (hub.list_tasks, hub.cancel_tasks, hub.replay_dead_letters, hub.delete_dead_letters):
        with pytest.raises(ValueError, match="fairness_key"):
            select(mailbox, fairness_key="")
    with pytest.raises(ValueError, match="ids"):
        hub.delete_dead_letters(mailbox, fairness_key=None)
    assert [task.id for task in hub.list_tasks(mailbox, fairness_key="b")] == ["b"]
    assert hub.replay_dead_letters(mailbox, fairness_key="a").result(TIMEOUT_S).replayed == 1
    assert hub.delete_dead_letters(mailbox, fairness_key="b").result(TIMEOUT_S) == 1
    assert hub.cancel_tasks(mailbox, fairness_key="a").result(TIMEOUT_S) == 1
    assert [task.id for task in hub.list_tasks(mailbox)] == ["c"]


def test_a_schedule_is_listed_and_run_with_asyncio(hub, mailbox):
    async def main():
        await hub.publish(mailbox, id="digest", repeat={"cron": "0 0 29 2 *"})
        await hub.publish(mailbox, id="plain")
        await hub.publish(mailbox, id="digest@2027-02-30T06:00:00Z")
        task_id = await hub.run_schedule(mailbox, "digest")
        assert [each.id async for each in hub.list_schedules(mailbox)] == ["digest"]
        return task_id

    task_id, times = asyncio.run(main()), {}
    hub.work(mailbox, lambda task, job: times.update({task.id: task.occurrence_ms}))
    until(lambda: len(times) == 3)
    assert times.pop(task_id) == datetime.fromisoformat(task_id.removeprefix("digest@")).timestamp() * 1000
    assert list(times.values()) == [None, None]


@pytest.mark.parametrize(
    ("selector", "cause"),
    [
        ({}, "exactly one"),
        ({"context_id": "secret", "header": ("user", "secret")}, "exactly one"),
        ({"header": "user=secret"}, r"tuple \(name, value\)"),
        ({"header": {"user": "secret", "team": "secret"}}, r"tuple \(name, value\)"),
        ({"context_id": "secret\ud800"}, "context_id must consist of valid Unicode"),
        ({"task": ("secret", 17)}, "task must consist of valid Unicode"),
    ],
)
def test_an_invalid_selector_of_an_erasure_is_refused_and_not_quoted(hub, selector, cause):
    with pytest.raises(ValueError, match=cause) as refusal:
        hub.erase(**selector)
    assert "secret" not in str(refusal.value)
