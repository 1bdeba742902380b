"""Publishes that a full broker keeps refusing."""

from waiting import TIMEOUT_S, until

from agenthub import Hub
from agenthub._connection import outbox
from agenthub._local.broker import LocalBroker


def test_the_warning_has_the_cure_and_closing_ends_the_wait(monkeypatch, caplog):
    monkeypatch.setattr(outbox, "WARN_AFTER_S", 0.5)
    with LocalBroker(flags=["--limits-mailbox-depth", "20"]) as broker:
        hub = Hub(broker.address)
        for _ in range(20):
            hub.publish("notebook").result(TIMEOUT_S)
        refused = until(lambda: is_waiting(hub.publish("notebook")))
        until(lambda: "refuses" in caplog.text)
        hub.close(0)
        assert "retried until the hub closes" in caplog.text
        assert "add workers" in caplog.text
        assert refused.exception(TIMEOUT_S)


def is_waiting(future):
    try:
        future.result(0.3)
    except TimeoutError:
        return future
    return None
