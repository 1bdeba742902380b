import socketserver
import threading

import pytest
from waiting import TIMEOUT_S

from agenthub import Hub


@pytest.fixture
def unreachable():
    """The address of a server that closes each connection at once."""
    with socketserver.TCPServer(("127.0.0.1", 0), socketserver.BaseRequestHandler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield f"127.0.0.1:{server.server_address[1]}"
        server.shutdown()


def test_a_hub_skips_an_unreachable_address_filters_by_type_and_cancels_tasks(unreachable, address, mailbox):
    with Hub(f"{unreachable}, {address}", "reviewer", durability="memory") as hub:
        hub.work(mailbox, lambda task, job: f"reviewed {task.type}", types=["text"])
        hub.work(mailbox, lambda task, job: f"seen {task.type}", types=["image", "film"])
        hub.publish(mailbox, type="song", id="17").result(TIMEOUT_S)
        results = [hub.request(mailbox, type=kind).result(TIMEOUT_S).text() for kind in ("text", "film")]
        assert results == ["reviewed text", "seen film"]
        outcomes = [hub.cancel(mailbox, task_id).result(TIMEOUT_S) for task_id in ("17", "17", "18")]
        assert outcomes == ["cancelled", "too_late", "not_found"]
        assert "mailbox" in str(hub.cancel("", "17").exception(TIMEOUT_S))


def test_a_hub_requires_a_durability(address, mailbox):
    with Hub(address, durability="synced") as hub:
        assert 'durability of this broker is "memory"' in str(hub.publish(mailbox).exception(TIMEOUT_S))
