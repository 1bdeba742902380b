"""Tasks, results, progress reports and task events."""

import json
import re
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, Protocol

from google.protobuf import message as protobuf

from agenthub._base.abort import current_abort
from agenthub._base.enums import BusyPolicy, Outcome, Priority, TaskState, enum_name
from agenthub._base.errors import LargePayloadError
from agenthub._connection.link import Link
from agenthub._connection.transfers import Transfer
from agenthub._payloads.payload_reader import PayloadReader
from agenthub.v1 import broker_pb2, task_pb2

SUCCESSES = task_pb2.OUTCOME_SUCCEEDED, task_pb2.OUTCOME_DELIVERED


class Payload:
    """Bytes that can be read as text or JSON."""

    payload: bytes
    # What `text` or `json` has raised.
    unreadable: ValueError | None = None

    def text(self) -> str:
        """The payload as text. Raises ValueError if it is not UTF-8; see `json`."""
        return str(self._read(bytes.decode, "text"))

    def json(self) -> Any:
        """The payload as JSON; None if it is empty. Raises ValueError if it is not JSON.

        Unless the handler catches that, the task fails permanently, because a retry would get the same payload.
        """
        return self._read(parse_json, "JSON")

    def _read(self, parse: Callable[[bytes], Any], kind: str) -> Any:
        try:
            return parse(self.payload)
        except ValueError as error:
            error.add_note(f"the payload is not {kind}")
            self.unreadable = error
            raise


def parse_json(payload: bytes) -> Any:
    return json.loads(payload) if payload else None


class TaskParent(Protocol):
    """The place of a sub-task in its tree."""

    mailbox: str
    id: str
    detached: bool
    """Whether the sub-task outlives its parent."""
    root_mailbox: str
    root_id: str
    """The root of the parent's tree."""
    depth: int
    """The number of the sub-task's ancestors."""


class Message(Payload):
    """The base class of `Task`, `Result`, `Progress` and `TaskEvent`, with accessors for the payload.

    Each field of the protobuf message is an attribute. Annotate with a subclass, whose fields type checkers know.
    """

    def __init__(self, fields: protobuf.Message, link: Link | None = None) -> None:
        self.fields: Any = fields
        """The message of task.proto or broker.proto."""
        self._link = link

    @property
    def size(self) -> int:
        """The size of the payload in bytes, whether it is inline or uploaded."""
        return ref.size if (ref := payload_ref(self.fields)) else len(self.payload)

    def open(self) -> PayloadReader:
        """The payload as a binary file, whether it is inline or uploaded. Each call reads from the start.

        An uploaded payload can be read only in this way, and only while the hub is open: `payload`, `text` and `json`
        raise LargePayloadError. In a handler, the download raises CancelledError after an abort.
        """
        if not (ref := payload_ref(self.fields)):
            return PayloadReader(lambda _: iter([self.payload]))
        if not (link := self._link):
            raise RuntimeError("a copy of a message has no connection: open the message that the hub has returned")
        is_aborted = aborted.is_set if (aborted := current_abort.get()) else lambda: False
        return PayloadReader(lambda is_closed: Transfer(link, lambda: is_closed() or is_aborted()).download(ref))

    def __getattr__(self, name: str) -> Any:
        # Fields are converted when they are read, because most handlers read only the payload.
        try:
            value = getattr(self.fields, name)
        except AttributeError:
            # The message of protobuf is only the name.
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}") from None
        if isinstance(value, (str, bytes)):
            if not value and name == "payload" and (ref := payload_ref(self.fields)):
                raise LargePayloadError(f"the payload is an upload of {ref.size} bytes: read it with `open()`")
            return value
        if isinstance(value, protobuf.Message):
            kind = Task if isinstance(value, task_pb2.Task) else Message
            return kind(value, self._link) if self.fields.HasField(name) else None
        field = self.fields.DESCRIPTOR.fields_by_name.get(name)
        return enum_name(self.fields, name) if field and field.enum_type else value

    def __reduce__(self) -> tuple[Any, ...]:
        # For pickling. Without it, `__getattr__` would recurse on an object that has no `fields` yet.
        return type(self), (self.fields,)

    def __repr__(self) -> str:
        return f"{type(self.fields).__name__}({str(self.fields).strip()})"


class TypedMessage(Message):
    """A message of which type checkers accept only the declared fields."""

    if TYPE_CHECKING:
        __getattr__: None  # type: ignore[assignment, misc]


class Task(TypedMessage):
    """A task, as a handler or a lookup gets it. Times are in Unix milliseconds, and 0 means none."""

    fields: task_pb2.Task
    id: str
    to: str
    """The mailbox."""
    type: str
    requester: str
    """The agent that gets the result, or ''."""
    content_type: str
    headers: Mapping[str, str]
    context_id: str
    priority: Priority | Literal["unspecified"]
    """`unspecified` means medium."""
    deadline_ms: int
    not_before_ms: int
    serial_key: str
    if_busy: BusyPolicy | Literal["unspecified"]
    """`unspecified` means queue."""
    fairness_key: str
    fairness_weight: int
    """0 means 1."""
    affinity_key: str
    cost: int
    """The estimated cost of one attempt."""
    budget: int
    """0 means none."""
    parent: TaskParent | None
    """None unless the task is a sub-task."""

    @property
    def occurrence_ms(self) -> int | None:
        """When a task of a schedule was due, however late it runs; otherwise None. That time is the end of its id."""
        found = re.search(r"@(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)\Z", self.id)
        try:
            return int(datetime.fromisoformat(found[1]).timestamp()) * 1000 if found else None
        except ValueError:
            return None


class Result(TypedMessage):
    """How a task has ended, with the payload that its handler has returned."""

    fields: task_pb2.Result
    task_id: str
    to: str
    """The mailbox of the task."""
    type: str
    requester: str
    executor: str
    """The agent that has worked on the task."""
    outcome: Outcome
    error: str
    """Why the task did not succeed."""
    public_error: str
    """The part of `error` that end users may see: the message of the handler's `PermanentError`, or ''."""
    attempts: int
    """How often the task was delivered."""
    finished_at_ms: int
    """In Unix milliseconds."""
    content_type: str
    headers: Mapping[str, str]
    context_id: str


class Progress(TypedMessage):
    """A report of `Job.progress`. Its payload is the `data` of the report."""

    fields: task_pb2.Progress
    task_id: str
    to: str
    """The mailbox of the task."""
    requester: str
    executor: str
    """The agent that works on the task."""
    percent: int
    message: str
    content_type: str
    updated_at_ms: int
    """In Unix milliseconds."""


class TaskEvent(TypedMessage):
    """A change of a task's state, as `Hub.watch` reports it. The event itself has no payload."""

    fields: broker_pb2.TaskEvent
    state: TaskState
    """The new state: queued or delayed, running, and finally the outcome."""
    id: str
    mailbox: str
    type: str
    requester: str
    executor: str
    attempt: int
    error: str
    at_ms: int
    """The time of the event in Unix milliseconds, by the broker's clock."""
    task: Task | None
    """The task itself, in its first event."""


class TaskFailedError(Exception):
    """The requested task has failed, expired or been cancelled. `result` has the details."""

    is_from_earlier_attempt = False
    """Whether an earlier attempt of the handler has created this sub-task, so that every retry gets this failure."""

    def __init__(self, result: Result) -> None:
        super().__init__(result)
        self.result = result

    def __str__(self) -> str:
        return self.result.error


def payload_ref(fields: protobuf.Message) -> task_pb2.PayloadRef | None:
    """The reference to the payload, if that was uploaded."""
    if isinstance(fields, (task_pb2.Task, task_pb2.Result)) and fields.HasField("payload_ref"):
        return fields.payload_ref
    return None
