"""The slots of a worker, with a session whose timers the test controls."""

import threading
from unittest.mock import MagicMock

from agenthub._base.abort import Aborted
from agenthub._workers.handling import PreparedHandler
from agenthub._workers.worker import ABORT_GRACE_S, AttachedWorker
from agenthub.v1.session_pb2 import Attach, Delivery


def test_the_time_limit_of_a_task_is_renewed_until_it_gets_the_slot_of_a_resumed_handler():
    sender, extensions, timers = MagicMock(), [], []
    sender.session.link.mutex = threading.RLock()
    sender.session.lock = threading.Condition(sender.session.link.mutex)
    sender.session.extend = lambda lease, seconds: extensions.append((lease, seconds))
    sender.session.later = lambda ms, call: timers.append(call)
    worker = AttachedWorker(sender, MagicMock(), PreparedHandler(print), Attach(window=1))
    worker.deliver(Delivery(lease=b"parent"), Aborted())
    [parent] = worker._running
    worker._release_slot(parent)
    worker._acquire_slot(parent, lambda: None)
    worker.deliver(Delivery(lease=b"crossed"), Aborted())
    for _ in range(2):
        timers.pop()()
    worker._free_slot(parent)
    timers.pop()()
    assert extensions == [(b"crossed", 2 * ABORT_GRACE_S)] * 3 + [(b"crossed", 0)]
    assert timers == []
