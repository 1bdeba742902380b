"""Needs a broker that is too old, and the beginning of the expected refusal in `TEST_REFUSAL`."""

import os

import grpc
import pytest
from waiting import TIMEOUT_S

from agenthub import Hub, HubError


def test_the_constructor_raises_the_refusal(address):
    with pytest.raises(HubError, match=f"^{os.environ['TEST_REFUSAL']}") as raised:
        Hub(address, connect_timeout_s=TIMEOUT_S)
    assert raised.value.code == grpc.StatusCode.FAILED_PRECONDITION


def test_a_hub_that_connects_in_the_background_fails_its_calls_and_its_worker(hub, mailbox):
    hub.work(mailbox, lambda task, job: "done")
    for future in hub.request(mailbox), hub.get_task(mailbox, "a"):
        assert str(future.exception(TIMEOUT_S)).startswith(os.environ["TEST_REFUSAL"])
    with pytest.raises(HubError, match=os.environ["TEST_REFUSAL"]):
        hub.wait()
