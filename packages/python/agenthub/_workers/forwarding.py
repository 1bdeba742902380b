"""Encodes what a handler returns. A received task, result or content passes its payload on."""

from collections.abc import Iterator, Mapping

from agenthub._base.errors import PermanentError
from agenthub._payloads.round_trip import CONVERTED_HEADER
from agenthub._payloads.unset import DEFAULT, HEADER, as_sent, encode_sent
from agenthub._payloads.upload import CHUNK_BYTES, Upload
from agenthub._payloads.values import EncodedJson, well_formed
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
    return result_of(value)[:2]


def result_of(value: object) -> tuple[bytes, str, dict[str, str]]:
    """Like `encode_result`, with the headers that say how to read the payload."""
    if isinstance(value, Payload) and hasattr(value, "content_type"):
        check_succeeded(value)
        return value.payload, value.content_type, headers_of(value)
    try:
        payload, content_type, unset = encode_sent(well_formed(value), "result", DEFAULT)
    except TypeError as error:
        raise PermanentError(str(error)) from None
    payload, headers = as_sent(payload, unset)
    return payload, content_type, dict(value.headers) if isinstance(value, EncodedJson) else headers


def headers_of(value: object) -> dict[str, str]:
    received: Mapping[str, str] = value.fields.headers if isinstance(value, Message) else {}
    return {name: received[name] for name in (HEADER, CONVERTED_HEADER) if name in received}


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
