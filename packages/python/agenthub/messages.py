"""What agents say to each other, and what is said of that."""

import json
import math
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Literal, NotRequired, TypedDict, Unpack

from google.protobuf import message as protobuf

from agenthub.v1 import broker_pb2, task_pb2
from agenthub.values import encode


class Message:
    """A task, a result, a progress report or an event: its fields, and what its payload says.

    `fields` has them as they are in task.proto and broker.proto, also those that are not listed here.
    """

    # All have these:
    to: str
    requester: str
    payload: bytes
    content_type: str
    # A task, and its result:
    type: str
    headers: Mapping[str, str]
    context_id: str
    # A task:
    id: str
    priority: str
    """One of `TaskFields`, or unspecified, which is medium."""
    # A result, and a progress report:
    task_id: str
    executor: str
    """The agent that works on the task."""
    # A result:
    outcome: str
    """How the task has ended: succeeded, failed, cancelled, expired, or delivered to a listener."""
    error: str
    """What went wrong."""
    attempts: int
    """How many it took."""
    # A progress report:
    percent: int
    message: str
    # An event, which also has the id, type, requester, executor and error:
    state: str
    """What the task is from now on: queued or delayed, running, and then how it has ended."""
    mailbox: str
    attempt: int
    at_ms: int
    """When it was, in Unix milliseconds of the broker."""
    task: "Message | None"
    """The task itself, when it has arrived."""

    # What `text` or `json` has raised.
    unreadable: ValueError | None = None

    def __init__(self, fields: task_pb2.Task | task_pb2.Result | task_pb2.Progress | broker_pb2.TaskEvent) -> None:
        self.fields = fields

    if not TYPE_CHECKING:  # It would hide names that are wrong.

        def __getattr__(self, name: str) -> Any:
            value = getattr(self.fields, name)
            if isinstance(value, protobuf.Message):
                return Message(value) if self.fields.HasField(name) else None
            field = self.fields.DESCRIPTOR.fields_by_name.get(name)
            return enum_name(self.fields, name) if field and field.enum_type else value

    def __reduce__(self) -> tuple[Any, ...]:
        # For other processes. Without this, an object that has no fields yet would look for them in itself.
        return Message, (self.fields,)

    def __repr__(self) -> str:
        return f"{type(self.fields).__name__}({str(self.fields).strip()})"

    def text(self) -> str:
        """The payload as text. Raises ValueError if it is none: see `json`."""
        return str(self._read(bytes.decode, "text"))

    def json(self) -> Any:
        """The payload as JSON; None if it is empty. Raises ValueError if it is something else.

        If a handler lets that pass, its task fails for good, because another attempt would read the same.
        """
        return self._read(json.loads, "JSON") if self.payload else None

    def _read(self, parse: Callable[[bytes], Any], kind: str) -> Any:
        try:
            return parse(self.payload)
        except ValueError as error:
            error.add_note(f"the payload is not {kind}")
            self.unreadable = error
            raise


def enum_name(message: protobuf.Message, name: str) -> str:
    """The value of an enum field without its prefix: WAIT_CAUSE_NO_WORKER is `no_worker`."""
    values = message.DESCRIPTOR.fields_by_name[name].enum_type.values_by_number  # type: ignore[union-attr]
    known = values.get(getattr(message, name))
    prefix = values[0].name.removesuffix("UNSPECIFIED")
    return str(known.name.removeprefix(prefix).lower()) if known else "unknown"


class Repeat(TypedDict):
    """The times of a task that repeats."""

    cron: str
    """A cron expression: minute, hour, day of the month, month, weekday; or six fields, with seconds first."""
    time_zone: NotRequired[str]
    """An IANA time zone, such as Europe/Berlin. Default: UTC."""


class TaskFields(TypedDict, total=False):
    """What a task may have beside its mailbox and its payload. Times are in seconds."""

    id: str
    """Names the task within its mailbox: to publish it again has no effect. Default: a new one."""
    keep_result: bool
    """Whether the broker keeps the result, a day by default, so that the same id gets it again. It needs an id."""
    type: str
    """What kind of work it is. Default: the capability."""
    requester: str
    """The agent that gets the result. Default: nobody; with `request` the agent of the hub."""
    priority: Literal["low", "medium", "high", "critical", "urgent"]
    """Default: medium."""
    delay_s: float
    """How long it waits before anybody gets it."""
    repeat: Repeat
    """Do it again and again, until it is cancelled. Each run is a task of its own, whose id ends with its time."""
    ttl_s: float
    """When to give up on it, from now on. A worker that has it may finish it."""
    max_attempts: int
    """How many may fail before it becomes a dead letter. Default: 5, unless the broker is told otherwise."""
    backoff_s: float
    """The pause after the first attempt. It doubles each time."""
    max_run_s: float
    """How long one attempt may take. Default: as long as its worker lives."""
    headers: Mapping[str, str]
    """Small facts beside the payload, such as the tenant."""
    context_id: str
    """The conversation that it belongs to."""
    content_type: str
    """Default: says what the payload is."""


def task(mailbox: str, payload: object = None, **fields: Unpack[TaskFields]) -> task_pb2.Task:
    """A task for an agent (`planner`), for whoever has a capability (`type:summarize`), or for all agents (`*`).

    The payload is bytes, text, or a JSON-serializable value. Raises TypeError with the path of a part that is not, and
    ValueError if a field is unknown or invalid, or `keep_result` has no `id`.
    """
    data, content_type = encode(payload)
    capability = mailbox.removeprefix("type:") if mailbox.startswith("type:") else ""
    made = task_pb2.Task(to=checked_text(mailbox, "mailbox"), payload=data, content_type=content_type, type=capability)
    value: Any
    for name, value in fields.items():
        known: dict[str, Any] = {name: value}
        try:
            if name == "priority":
                known = {name: f"PRIORITY_{str(value).upper()}"}
            elif name.endswith("_s"):
                known = {f"{name[:-1]}ms": milliseconds(value)}
            elif name == "headers":
                for key, text in (value or {}).items():
                    checked_text(key, f"the name {key!r}")
                    checked_text(text, f"headers[{key!r}]")
            made.MergeFrom(task_pb2.Task(**known))
        except (AttributeError, TypeError, ValueError) as error:
            raise ValueError(f"{name}={value!r}: {error}") from error
    if made.keep_result and not made.id:
        raise ValueError("keep_result needs an id of your own, by which you ask for the result again")
    return made


def milliseconds(seconds: float) -> int:
    """Rounds a duration. A positive one never becomes 0, which the broker reads as "no limit"."""
    if not math.isfinite(seconds):
        raise ValueError("a duration must be a finite number of seconds")
    return max(1, round(seconds * 1000)) if seconds > 0 else round(seconds * 1000)


def checked_text(text: str, name: str) -> str:
    """Returns the text. Raises ValueError with `name` if protobuf can't carry it as a string."""
    try:
        task_pb2.Task(id=text)
    except (TypeError, ValueError) as error:
        raise ValueError(f"{name} must be valid Unicode text, not {text!r}") from error
    return text
