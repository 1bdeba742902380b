"""The ids of sub-tasks. All SDKs have the same test vectors."""

from agenthub import task
from agenthub._workers.subtask_ids import SubtaskIds
from agenthub.v1.session_pb2 import Delivery
from agenthub.v1.task_pb2 import Task

DELIVERY = Delivery(task={"to": "type:plan", "id": "t1"}, accepted_at_ms=1700000000000)
CHILD = task("type:search", b'{"x":1}', type="q")


def test_an_id_derives_from_the_key():
    assert SubtaskIds(DELIVERY).next(CHILD, "a") == "e6f02aafdac2e99e998af1feecf9f4b1"


def test_the_occurrence_counts_only_equal_calls_without_a_key():
    ids = SubtaskIds(DELIVERY)
    ids.next(CHILD, "")
    ids.next(CHILD, "a")
    ids.next(task("type:search", b'{"x":2}', type="q"), "")
    assert ids.next(CHILD, "") == "37156136050a76ecb1379425948c17df"


def test_the_id_of_an_upload_covers_its_checksum_and_options():
    options = {"context_id": "chat", "headers": {"lang": "de", "é": ""}, "parent": {"detached": True}}
    child = Task(to="ocr", type="pdf", payload_ref={"sha256": b"sum"}, **options)
    assert SubtaskIds(DELIVERY).next(child, "") == "a75924c63a8b73a1fb3694d62fe912d1"
