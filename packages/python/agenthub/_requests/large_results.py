"""Results that a worker's SDK has uploaded by itself, and that the requester reads as if they were inline."""

from agenthub._connection.link import Link
from agenthub._tasks.messages import Result
from agenthub.v1 import task_pb2

AUTO_UPLOAD_HEADER = "agenthub-auto-upload"


def is_auto_upload(result: task_pb2.Result) -> bool:
    return result.HasField("payload_ref") and AUTO_UPLOAD_HEADER in result.headers


def downloaded(result: Result, link: Link) -> Result:
    """Blocks during the download."""
    fields = task_pb2.Result()
    fields.CopyFrom(result.fields)
    fields.ClearField("payload_ref")
    del fields.headers[AUTO_UPLOAD_HEADER]
    with result.open() as reader:
        fields.payload = reader.read()
    return Result(fields, link)
