"""Chunks of output, questions, inputs and saved states."""

from typing import Literal

from agenthub._payloads.values import encode
from agenthub._tasks.messages import Payload
from agenthub.v1 import task_pb2


class Content(Payload):
    """A chunk of output, a question, an input or a saved state, with the accessors of a payload."""

    def __init__(self, fields: task_pb2.Content) -> None:
        self.kind: Literal["text", "json", "bytes"]
        """How the sender has encoded the content."""
        self.content_type: str
        """The media type; for bytes it may be ''."""
        if fields.HasField("text"):
            self.kind, self.payload, self.content_type = "text", fields.text.encode(), "text/plain"
        elif fields.HasField("json"):
            self.kind, self.payload, self.content_type = "json", fields.json.encode(), "application/json"
        else:
            self.kind, self.payload, self.content_type = "bytes", fields.data, fields.content_type

    def __repr__(self) -> str:
        return f"Content({self.kind}, {self.payload!r})"


def encode_content(value: object, name: str) -> task_pb2.Content:
    """Encodes a value like a payload, except that None is JSON and a received Content stays as it is.

    Raises TypeError with a path that begins with `name`.
    """
    if isinstance(value, Content):
        if value.kind == "bytes":
            return task_pb2.Content(data=value.payload, content_type=value.content_type)
        return task_pb2.Content(text=value.text()) if value.kind == "text" else task_pb2.Content(json=value.text())
    if value is None:
        return task_pb2.Content(json="null")
    payload, content_type = encode(value, name)
    if not content_type:
        return task_pb2.Content(data=payload)
    return (
        task_pb2.Content(text=payload.decode()) if isinstance(value, str) else task_pb2.Content(json=payload.decode())
    )
