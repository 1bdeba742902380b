import pytest
from waiting import TIMEOUT_S, until

from agenthub import Hub
from agenthub._requests import requester


@pytest.fixture
def eager(address, monkeypatch):
    """A hub that checks its requests often."""
    monkeypatch.setattr(requester, "GRACE_S", 0.3)
    with Hub(address) as hub:
        yield hub


def test_a_sub_task_with_a_question_that_nobody_answers_is_logged_only_for_the_root(eager, mailbox, caplog):
    eager.work(f"{mailbox}-child", lambda task, job: job.inputs or job.suspend("Refund?"))
    eager.work(mailbox, lambda task, job: job.request(f"{mailbox}-child").result())
    request = eager.request(mailbox)
    until(lambda: f"a sub-task of {mailbox} has asked a question" in caplog.text)
    # This warning follows a check of the parent's request.
    eager.request(f"{mailbox}-unserved")
    until(lambda: f"no worker for {mailbox}-unserved" in caplog.text)
    assert f"{mailbox}-child has asked a question" not in caplog.text
    request.cancel()


def test_a_request_whose_type_no_worker_accepts_is_logged(eager, mailbox, caplog):
    eager.work(mailbox, print, types=["ocr"])
    eager.request(mailbox, id="scan", type="orc")
    until(lambda: f"a request for task scan is waiting, because no worker of {mailbox} accepts" in caplog.text)


def test_a_stream_without_a_worker_is_logged(hub, mailbox, caplog):
    stream = hub.stream(mailbox, id="chat")
    reading = hub._threads.submit(lambda: list(stream))
    until(lambda: f"a stream for task chat is waiting, because there is no worker for {mailbox}" in caplog.text)
    hub.cancel(mailbox, "chat")
    reading.result(TIMEOUT_S)


def test_a_request_without_a_worker_is_logged(eager, mailbox, caplog):
    eager.request(mailbox, id="a")
    until(lambda: f"a request for task a is waiting, because there is no worker for {mailbox}" in caplog.messages)
