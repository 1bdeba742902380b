import grpc

from agenthub import Answer, task
from agenthub.outbox import Unacknowledged
from agenthub.v1.session_pb2 import ClientFrame, PublishAck


def unanswered():
    publish = {"batch": 1, "tasks": [task("to", id=name) for name in "abcd"], "check_duplicates": [0, 1, 2, 3]}
    return Unacknowledged(ClientFrame(publish=[publish]), Answer())


def checked(frame):
    return list(frame.publish[0].check_duplicates)


def test_a_batch_that_is_resent_after_a_reconnect_asks_for_no_duplicate_check():
    batch = unanswered()
    first, second = batch.next_try(), batch.next_try()
    assert (checked(first), checked(second)) == ([0, 1, 2, 3], [])
    assert first.publish[0].tasks == second.publish[0].tasks


def test_a_retry_keeps_earlier_answers_and_checks_only_tasks_that_were_certainly_not_stored():
    batch = unanswered()
    batch.next_try()
    codes = {2: grpc.StatusCode.RESOURCE_EXHAUSTED, 3: grpc.StatusCode.UNAVAILABLE}
    refused = [{"index": index, "code": code.value[0]} for index, code in codes.items()]
    batch.refused_temporarily(PublishAck(created=[0], duplicates=[1], refused=refused))
    assert checked(batch.next_try()) == [2]
    ack = batch.accepted(PublishAck(created=[2]))
    assert [ack.is_duplicate(index) for index in range(4)] == [False, True, False, None]
