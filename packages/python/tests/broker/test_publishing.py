import subprocess
import sys
from pathlib import Path

from waiting import TIMEOUT_S

from agenthub import task
from agenthub._connection.send_queue import FRAME_BYTES
from agenthub.v1 import session_pb2


def test_the_ack_says_whether_an_id_was_in_use(hub, mailbox):
    acks = [hub.publish(mailbox, **fields).result(TIMEOUT_S) for fields in ({"id": "a"}, {"id": "a"}, {})]
    assert [ack.duplicate for ack in acks] == [False, True, False]
    assert type(acks[0]) is session_pb2.PublishAck


def test_the_ack_of_a_split_batch_reports_duplicates_for_each_task(hub, mailbox):
    hub.publish(mailbox, id="used").result(TIMEOUT_S)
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
