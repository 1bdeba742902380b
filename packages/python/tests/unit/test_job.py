"""What a job accepts as a question and a state."""

from types import SimpleNamespace

import pytest

from agenthub import Job, PermanentError, Suspended
from agenthub._base.abort import Aborted
from agenthub.v1.session_pb2 import Delivery, Limits
from agenthub.v1.task_pb2 import Content


def job_with(state=None):
    link = SimpleNamespace(limits=Limits(chunk_bytes=90_000, frame_bytes=100_000))
    return Job(
        SimpleNamespace(link=link), Delivery(task={"continuation": {"state": state}}), Aborted(), create_subtasks=None
    )


@pytest.mark.parametrize("state", [Content(text="a"), Content(json="[1]"), Content(data=b"\xff", content_type="a/b")])
def test_received_content_is_passed_on_unchanged(state):
    job = job_with(state)
    with pytest.raises(Suspended):
        job.suspend("Why?", job.state)
    assert job._suspension.state == state


def test_a_suspension_that_does_not_fit_into_a_frame_is_refused_at_the_call():
    job = job_with()
    with pytest.raises(PermanentError, match=r"grpc\.maxMessageBytes is 100000"):
        job.suspend(bytes(60_000), bytes(60_000))
    assert job._suspension is None
