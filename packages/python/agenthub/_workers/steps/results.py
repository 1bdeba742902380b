"""Converts the result of one step to and from its record."""

from collections.abc import Callable
from typing import Any

from agenthub._payloads.schemas import Schema
from agenthub._payloads.tables import check_same_tables
from agenthub._payloads.upload import Upload
from agenthub._steps.codecs import UNTYPED
from agenthub._steps.inference import result_type_of
from agenthub._steps.lost_content import conversions
from agenthub._steps.warnings import ACCEPT_STORED
from agenthub._workers.steps.arguments import checked_codec
from agenthub._workers.steps.run import Run
from agenthub.v1 import task_pb2


class StepResult:
    """A result that can't be converted fails the task."""

    on_encoded: Callable[[object, object], None] | None = None
    """For `agenthub.testing`. It gets what the function has returned, and what the step returns."""

    def __init__(
        self, run: Run, name: str, function: Callable[[], object], kind: Schema | None, *, is_checked: bool
    ) -> None:
        self._run, self._name, self._is_checked = run, name, is_checked
        annotated = result_type_of(function) if kind is None else kind
        advice = ", or pass `result=object` for plain JSON" if kind is None else ""
        what = f"the result of the step {name!r}"
        self._codec = checked_codec(bytes if annotated is Upload else annotated, what, advice)
        self._is_untyped = kind is None and self._codec is UNTYPED
        self._container = kind if kind is dict or kind is list else None

    def read_upload(self, upload: Upload) -> bytes:
        """It may block."""
        data = bytearray()
        for chunk in upload.reader().chunks():
            data += chunk
            self._check_size(len(data))
        return bytes(data)

    def encode(self, returned: object) -> tuple[bytes, Any]:
        """The serialized result, and the value that a later run would get."""
        try:
            content = self._codec.encode(returned)
            value = self._codec.decode_result(content)
            if self._codec is not UNTYPED:
                check_same_tables(returned, value)
                if content and self._is_checked:
                    self._codec.check_result(returned, content, value)
            # A bare `dict` or `list` says nothing about its items.
            if self._is_checked and (self._is_untyped or isinstance(returned, self._container or ())):
                check_unconverted(returned, value)
        except Exception as error:  # noqa: BLE001 - a validator of the type may raise anything.
            raise self._run.fail(f"the step {self._name!r} has an invalid result: {error}") from None
        result = b"" if content is None else content.SerializeToString()
        self._check_size(len(result))
        if self.on_encoded:
            self.on_encoded(returned, value)
        return result, value

    def decode(self, result: bytes) -> Any:
        try:
            return self._codec.decode_result(task_pb2.Content.FromString(result) if result else None)
        except Exception as error:  # noqa: BLE001 - a validator of the type may raise anything.
            raise self._run.fail(
                f"the recorded result of the step {self._name!r} can't be read: {error}; "
                f"an earlier run has stored the result, so {ACCEPT_STORED}, and then replay the task"
            ) from None

    def _check_size(self, size: int) -> None:
        link = self._run.link
        limit, name = link.limits.task_bytes, "taskBytes"
        if size > limit and link.limits.payload_bytes > limit:
            limit, name = link.limits.payload_bytes, "payloadBytes"
        if size > limit:
            raise self._run.fail(
                f"the step {self._name!r} has a result of {size} bytes: limits.{name} is {limit}; "
                "store the result elsewhere, and return a reference"
            )


def check_unconverted(returned: object, stored: object) -> None:
    """Type checkers assume that a step returns what its function returns, also if the function is a lambda."""
    if change := next(conversions(returned, stored, "result"), None):
        raise ValueError(f"{change}: pass the full type to `step` as `result`, or `result=object` for plain JSON")
