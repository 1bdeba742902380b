"""Encodes what a handler stores in its task. Each error is permanent, because a retry would fail in the same way."""

from agenthub._base.errors import PermanentError
from agenthub._connection.link import Link
from agenthub._payloads.values import well_formed
from agenthub._tasks.content import encode_content
from agenthub.v1 import session_pb2, stream_pb2, task_pb2

# Room in a frame for everything around a suspension.
ENVELOPE_BYTES = 1024


def checked_content(link: Link, value: object, name: str) -> task_pb2.Content:
    """Encodes a chunk, a question or a state. Raises PermanentError if the broker can't store the value."""
    try:
        value = well_formed(value)
        content = task_pb2.Content(text=value) if type(value) is str else encode_content(value, name)
    except TypeError as error:
        raise PermanentError(str(error)) from None
    if (size := content.ByteSize()) > (limit := link.limits.chunk_bytes):
        raise PermanentError(f"a {name} of {size} bytes: limits.chunkBytes is {limit}")
    return content


def check_suspension(link: Link, suspension: session_pb2.Suspension | stream_pb2.WaitOpened) -> None:
    """Raises PermanentError if the suspension or the question does not fit into a frame."""
    if (size := suspension.ByteSize()) + ENVELOPE_BYTES > (limit := link.limits.frame_bytes):
        raise PermanentError(f"a suspension of {size} bytes: grpc.maxMessageBytes is {limit}")
