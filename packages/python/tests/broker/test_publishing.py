import queue
import subprocess
import sys
import threading
from pathlib import Path

from waiting import TIMEOUT_S, round_trip

from agenthub import Hub, task
from agenthub._connection import link
from agenthub._connection.send_queue import FRAME_BYTES
from agenthub.v1 import session_pb2


def test_the_ack_says_whether_an_id_was_in_use(hub, mailbox):
    acks = [hub.publish(mailbox, **fields).result(TIMEOUT_S) for fields in ({"id": "a"}, {"id": "a"}, {})]
    assert [ack.duplicate for ack in acks] == [False, True, False]
    assert type(acks[0]) is session_pb2.PublishAck


def test_the_ack_of_a_split_batch_reports_duplicates_for_each_task(hub, mailbox):
    hub.publish(mailbox, bytes(FRAME_BYTES // 3), id="used").result(TIMEOUT_S)
    tasks = [task(mailbox, bytes(FRAME_BYTES // 3), id=name) for name in ("new", "", "", "used")]
    ack = hub.publish_batch([*tasks, task("*", id="broadcast")]).result(TIMEOUT_S)
    assert [ack.is_duplicate(index) for index in range(5)] == [False, False, False, True, None]


def test_tasks_that_child_processes_publish_without_waiting_arrive(hub, address, mailbox):
    program = Path(__file__).with_name("publishing_children.py")
    run = subprocess.run([sys.executable, program, address, mailbox], capture_output=True, text=True, check=False)
    assert (run.returncode, run.stderr) == (0, "")
    published = run.stdout.splitlines()
    assert len(published) == 8
    assert sorted(each.id for each in hub.list_tasks(mailbox)) == sorted(published)


def test_a_batch_may_be_larger_than_a_frame(hub, mailbox):
    hub.work(hub._agent, lambda task, job: None)
    round_trip(hub)
    size = 500_000
    count = hub._link.limits.frame_bytes // size + 1
    ack = hub.publish_batch([*[task(mailbox, bytes(size))] * count, task("*")]).result(TIMEOUT_S)
    assert [each.index for each in ack.recipients] == [count]
    assert len(list(hub.list_tasks(mailbox))) == count


def test_an_equal_schedule_changes_nothing_whatever_the_order_of_its_headers(hub, address, mailbox):
    headers = [("tenant", "acme"), ("user", "ann"), ("locale", "de"), ("plan", "pro")]
    accepted = set()
    # Each process orders a protobuf map in its own way.
    for first in range(len(headers)):
        fields = {"id": "tick", "headers": dict(headers[first:] + headers[:first]), "repeat": {"cron": "0 7 29 2 *"}}
        program = (
            f"from agenthub import Hub\nwith Hub({address!r}) as hub: hub.publish({mailbox!r}, **{fields!r}).result()"
        )
        subprocess.run([sys.executable, "-c", program], check=True, timeout=TIMEOUT_S)
        accepted.add(hub.get_task(mailbox, "tick").result(TIMEOUT_S).accepted_at_ms)
    hub.cancel(mailbox, "tick").result(TIMEOUT_S)
    assert len(accepted) == 1


def test_each_run_of_a_schedule_has_its_own_id(hub, mailbox):
    ids = queue.Queue()
    hub.work(mailbox, lambda task, job: ids.put(task.id))
    hub.publish(mailbox, id="tick", repeat={"cron": "* * * * * *", "time_zone": "Asia/Tokyo"}).result(TIMEOUT_S)
    first, second = ids.get(timeout=TIMEOUT_S), ids.get(timeout=TIMEOUT_S)
    hub.cancel(mailbox, "tick").result(TIMEOUT_S)
    assert first.startswith("tick@") and first < second


def test_heartbeats_before_the_first_connection_do_no_harm(address, mailbox, monkeypatch):
    checks, check_broker = threading.Semaphore(0), link.Link.check_broker
    monkeypatch.setattr(link, "FIRST_HEARTBEAT_S", 0.01)

    def counted(self, **options):
        check_broker(self, **options)
        checks.release()

    def slow_token():
        # More heartbeats than a silent broker may miss. The connection attempt itself gets the usual time.
        assert all(checks.acquire(timeout=TIMEOUT_S) for _ in range(5))
        created.get(timeout=TIMEOUT_S)._link.heartbeat_s = 3
        return ""

    created = queue.Queue()
    monkeypatch.setattr(link.Link, "check_broker", counted)
    with Hub(address, token=slow_token) as hub:
        created.put(hub)
        assert hub.publish(mailbox).result(TIMEOUT_S).duplicate is False
