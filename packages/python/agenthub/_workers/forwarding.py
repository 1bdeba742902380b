"""Encodes what a handler returns. A received task, result or content passes its payload on."""

from collections.abc import Iterator

from agenthub._base.errors import PermanentError
from agenthub._payloads.upload import CHUNK_BYTES, Upload
from agenthub._payloads.values import encode, well_formed
from agenthub._tasks.messages import SUCCESSES, Message, Payload, payload_ref
from agenthub.v1 import task_pb2


def needs_upload(value: object) -> bool:
    """Whether the value is an Upload, or a message whose payload was uploaded."""
    return isinstance(value, Upload) or (isinstance(value, Message) and payload_ref(value.fields) is not None)


def upload_of(value: object) -> Upload | None:
    """The upload for a value, or None if the value is sent inline."""
    if isinstance(value, Message) and needs_upload(value):
        check_succeeded(value)
        return Upload(chunks_of(value), value.content_type)
    return value if isinstance(value, Upload) else None


def encode_result(value: object) -> tuple[bytes, str]:
    """The payload and the content type of an inline result. Raises PermanentError if it can't be encoded."""
    if isinstance(value, Payload) and hasattr(value, "content_type"):
        check_succeeded(value)
        return value.payload, value.content_type
    try:
        return encode(well_formed(value), "result")
    except TypeError as error:
        raise PermanentError(str(error)) from None


def check_succeeded(value: Payload) -> None:
    """Passing a failure on would report it as a success."""
    if (
        isinstance(value, Message)
        and isinstance(value.fields, task_pb2.Result)
        and value.fields.outcome not in SUCCESSES
    ):
        raise PermanentError(
            f"the handler has returned the result of task {value.task_id}, which has not succeeded: {value.error}"
        )


def chunks_of(message: Message) -> Iterator[bytes]:
    with message.open() as reader:
        while chunk := reader.read(CHUNK_BYTES):
            yield chunk
