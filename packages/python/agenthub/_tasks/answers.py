"""Answers with their senders."""

from dataclasses import dataclass
from typing import Generic, TypeVar

from agenthub._tasks.content import Content
from agenthub.v1 import task_pb2

T = TypeVar("T")


@dataclass(frozen=True)
class Answered(Generic[T]):
    """An answer with its sender and its time, which are the same in every run. It is true if its value is true."""

    value: T
    answered_by: str
    """The principal that has sent the answer, such as `jwt:alice@example.org`; '' if the task has not recorded it."""
    on_behalf_of: str
    """The user whom that principal has named, or ''. The broker does not verify the name."""
    at_ms: int

    def __bool__(self) -> bool:
        return bool(self.value)


class Input(Content):
    """An answer to `Job.suspend`. `answered_by`, `on_behalf_of` and `at_ms` are as in `Answered`."""

    def __init__(self, fields: task_pb2.Input) -> None:
        super().__init__(fields.content)
        self.answered_by: str = fields.answered_by
        self.on_behalf_of: str = fields.on_behalf_of
        self.at_ms: int = fields.at_ms
