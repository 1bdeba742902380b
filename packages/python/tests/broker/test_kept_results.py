"""Requests whose id is in use already."""

import itertools
import threading

import pytest
from waiting import TIMEOUT_S, until

from agenthub import Hub, HubError, PermanentError, TaskFailedError, task
from agenthub._requests import requester
from agenthub._requests.requester import Requester


def test_a_request_fails_if_its_result_was_already_delivered(hub, mailbox, monkeypatch):
    hub.work(mailbox, lambda task, job: "done")
    monkeypatch.setattr(requester, "GRACE_S", 0.5)
    assert hub.request(mailbox, id="a").result(TIMEOUT_S).text() == "done"
    error = hub.request(mailbox, id="a").exception(TIMEOUT_S)
    assert str(error) == (
        f"task a for {mailbox} has ended, and its result is not kept: "
        "set keep_result on requests that you may repeat, because a new id runs the task again"
    )


def test_a_request_gets_a_result_that_arrived_long_before(hub, mailbox, monkeypatch):
    monkeypatch.setattr(requester, "GRACE_S", 1)
    returned, settle = threading.Semaphore(0), hub._session.settle
    hub._session.settle = lambda *arguments: settle(*arguments) or returned.release()
    hub.work(mailbox, lambda task, job: "done")
    hub.publish(mailbox, id="a", requester=hub._agent)
    hub.request(f"{mailbox}-unserved")
    # The task is settled once, and then the unwanted result is returned to the broker three times.
    assert all(returned.acquire(timeout=TIMEOUT_S) for _ in range(4))
    assert hub.request(mailbox, id="a").result(TIMEOUT_S).text() == "done"


def test_a_kept_result_or_dead_letter_can_be_requested_repeatedly_with_bounded_memory(
    hub, address, mailbox, monkeypatch
):
    runs = itertools.count(1)

    def handler(task, job):
        if task.id == "bad":
            raise PermanentError("no way")
        return next(runs)

    hub.work(mailbox, handler)
    monkeypatch.setattr(requester, "MAX_REMEMBERED", 1)
    for _ in range(2):
        with Hub(address, f"{hub._agent}-asker") as asker:
            for _ in range(2):
                assert asker.request(mailbox, id="good", keep_result=True).result(TIMEOUT_S).json() == 1
                assert str(asker.request(mailbox, id="bad", keep_result=True).exception(TIMEOUT_S)) == "no way"
            assert len(asker._sender.requester._kept) == 1


def test_many_kept_results_are_looked_up_with_a_few_threads(hub, mailbox, monkeypatch):
    may_look, look_up = threading.Event(), Requester._look_up
    monkeypatch.setattr(Requester, "_look_up", lambda *arguments: may_look.wait(TIMEOUT_S) and look_up(*arguments))
    ids, earlier_threads = list(map(str, range(110))), set(threading.enumerate())
    hub.publish_batch(task(mailbox, id=each, keep_result=True, requester="first") for each in ids).result(TIMEOUT_S)
    requests = [hub.request(mailbox, id=each, keep_result=True) for each in ids]
    until(lambda: all(request.accepted for request in requests))
    assert len(set(threading.enumerate()) - earlier_threads) < 50
    may_look.set()
    hub.work(mailbox, lambda task, job: task.id)
    assert [request.result(TIMEOUT_S).text() for request in requests] == ids


def test_cancel_ends_a_task_whose_result_is_kept(hub, mailbox):
    begun = hub.request(mailbox, id="a", keep_result=True)
    assert hub.cancel(mailbox, "a").result(TIMEOUT_S) == "cancelled"
    for request in begun, hub.request(mailbox, id="a", keep_result=True):
        with pytest.raises(TaskFailedError, match=f"^cancelled by {hub._agent}$"):
            request.result(TIMEOUT_S)
    assert hub.cancel(mailbox, "a").result(TIMEOUT_S) == "too_late"
    with pytest.raises(HubError) as raised:
        hub.cancel("type:", "a").result(TIMEOUT_S)
    assert raised.value.code.name == "INVALID_ARGUMENT"


def test_a_publish_that_keeps_nothing_for_lack_of_a_requester_warns_once(hub, mailbox, caplog):
    hub.publish(mailbox, id="kept", keep_result=True, requester="first").result(TIMEOUT_S)
    hub.publish_batch([task(mailbox, id="lost", keep_result=True)]).result(TIMEOUT_S)
    hub.publish(mailbox, id="also", keep_result=True).result(TIMEOUT_S)
    [warning] = caplog.messages
    assert warning.startswith(f"the result of task lost for {mailbox} is not kept")
