"""The check of the broker, against a server that sends given frames."""

import contextlib
import queue
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from waiting import TIMEOUT_S

from agenthub import Hub, HubError
from agenthub.v1 import broker_pb2_grpc
from agenthub.v1.session_pb2 import ServerFrame

OLD_BROKER = "the broker runs {}, and this SDK needs 0.8.0 or later; upgrade the brokers first"
OLD_CLUSTER = (
    "the cluster runs at feature level 5, and this SDK needs level 6; upgrade all brokers to 0.8.0 or later, "
    "and raise or remove cluster.featureLevel"
)


class Broker(broker_pb2_grpc.BrokerServicer):
    def __init__(self):
        self.frames, self.received, self.connections = queue.Queue(), [], 0

    def Connect(self, requests, context):
        self.connections += 1
        yield from iter(lambda: self.frames.get(timeout=TIMEOUT_S), None)
        self.received += requests


@contextlib.contextmanager
def serving(*frames):
    """None ends the frames."""
    broker, server = Broker(), grpc.server(ThreadPoolExecutor(2))
    broker_pb2_grpc.add_BrokerServicer_to_server(broker, server)
    broker.address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    for frame in frames:
        broker.frames.put(frame)
    server.start()
    try:
        yield broker
    finally:
        server.stop(0)


def welcome(level, version, **fields):
    terms = {"session_id": "a", "heartbeat_ms": 60_000, "limits": {"frame_bytes": 10_000, "batch_tasks": 10}}
    return ServerFrame(welcome=terms | {"level": level, "version": version}, **fields)


@pytest.mark.parametrize(
    ("frame", "message"),
    [
        (welcome(0, ""), OLD_BROKER.format("feature level 0")),
        (welcome(5, "0.4.0"), OLD_BROKER.format("0.4.0")),
        (welcome(5, "2027.1"), OLD_BROKER.format("feature level 5")),
        (welcome(6, "0.5.0"), OLD_BROKER.format("0.5.0")),
        (welcome(6, "0.7.0"), OLD_BROKER.format("0.7.0")),
        (welcome(6, "0.8.0", cluster_level=5), OLD_CLUSTER),
    ],
)
def test_an_old_broker_ends_the_session_without_a_retry(frame, message):
    with serving(frame, None) as broker, pytest.raises(HubError) as raised:
        Hub(broker.address, connect_timeout_s=TIMEOUT_S)
    assert (str(raised.value), raised.value.code) == (message, grpc.StatusCode.FAILED_PRECONDITION)
    assert (broker.connections, broker.received[-1].goodbye) == (1, True)


@pytest.mark.parametrize(
    ("frame", "level"),
    [
        (welcome(6, "0.8.0"), 6),
        (welcome(6, "0.1.0"), 6),
        (welcome(7, "0.7.0"), 7),
        (welcome(7, "0.9.0", cluster_level=6), 6),
    ],
)
def test_the_previous_release_is_accepted_whatever_its_service_version(frame, level):
    with serving(frame, None) as broker, Hub(broker.address, connect_timeout_s=TIMEOUT_S) as hub:
        assert hub._link.cluster_level == level


def test_a_later_frame_with_a_low_level_ends_the_session_before_its_delivery(caplog):
    handled = []
    with serving(welcome(6, "0.8.0")) as broker, Hub(broker.address, connect_timeout_s=TIMEOUT_S) as hub:
        hub.work("a", lambda task, job: handled.append(task))
        (attachment,) = hub._session.attachments
        delivery = {"attachment": attachment, "lease": bytes(16), "task": {"to": "a"}}
        broker.frames.put(ServerFrame(cluster_level=5, delivery=[delivery]))
        broker.frames.put(None)
        assert str(hub._session.closed.exception(TIMEOUT_S)) == OLD_CLUSTER
        assert str(hub.publish("a").exception(TIMEOUT_S)) == OLD_CLUSTER
    assert (handled, caplog.messages.count(OLD_CLUSTER)) == ([], 1)
