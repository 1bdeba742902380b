"""The options of a task, and the protobuf message that they become."""

import difflib
import math
from collections.abc import Iterable, Mapping
from typing import Any, Literal, NotRequired, TypedDict, Unpack, get_args

from agenthub._base.arguments import (
    PROTOBUF_ERRORS,
    InvalidArgument,
    checked_name,
    checked_seconds,
    checked_text,
    checked_texts,
    expected_for,
    invalid,
    message_of,
)
from agenthub._base.enums import BusyPolicy, Priority
from agenthub._payloads.unset import as_sent
from agenthub._payloads.upload import Upload
from agenthub._payloads.values import well_formed
from agenthub._tasks.contracts import Target, encode_payload, mailbox_of
from agenthub._tasks.cost import check_budget, check_cost
from agenthub._tasks.keys import busy_policy_name, check_fairness_weight, check_required_keys
from agenthub.v1 import task_pb2

CleanupOutcome = Literal["succeeded", "failed", "cancelled", "expired"]


class Repeat(TypedDict):
    """The schedule of a repeating task."""

    cron: str
    """A cron expression: minute, hour, day of the month, month, weekday; or six fields, with seconds first."""
    time_zone: NotRequired[str]
    """An IANA time zone, such as Europe/Berlin. Default: UTC."""


class TaskFields(TypedDict, total=False):
    """The optional fields of a task. Times are in seconds."""

    id: str
    """The idempotency key within the mailbox: publishing it again has no effect. Default: a generated id."""
    keep_result: bool
    """Keeps the result, for a day by default, so that a request with the same id gets it again.
    Needs an id and, for `publish`, a requester."""
    retain: bool
    """Keeps the task and its whole result in the history, where `Hub.events` and `Hub.get_task` find them.
    A task with output, a question or steps is retained anyway."""
    type: str
    """The kind of work. Default: the capability."""
    requester: str
    """The agent that gets the result. Default: none for `publish`. For `request`, it is always the hub's agent."""
    priority: Priority
    """Default: medium."""
    delay_s: float
    """The delay before the first delivery."""
    repeat: Repeat
    """Makes the task a schedule, which repeats until it is cancelled.
    Each occurrence creates a separate task, whose id ends with its time."""
    ttl_s: float
    """The time from now after which the task expires. A running attempt may finish."""
    max_attempts: int
    """Attempts before the task is dead-lettered. Default: the broker's setting, normally 5."""
    backoff_s: float
    """The backoff after the first attempt. It doubles with each attempt."""
    max_run_s: float
    """The time limit of one attempt. Default: the broker's setting, normally none."""
    headers: Mapping[str, str]
    """Metadata that is delivered with the payload, such as the tenant."""
    context_id: str
    """The conversation that the task belongs to. It is copied to the result."""
    content_type: str
    """The media type of the payload. Default: derived from the payload."""
    serial_key: str
    """Tasks of a mailbox with the same serial key run one at a time, in the order in which the broker accepts them."""
    if_busy: BusyPolicy
    """What happens if an earlier task with the serial key has not ended: `queue` (the default) waits for it, `replace`
    cancels the tasks that have not started, `interrupt` cancels all, and `reject` fails with ALREADY_EXISTS."""
    fairness_key: str
    """Within a mailbox and priority, fairness keys take turns. The tasks without one count as one more key."""
    fairness_weight: int
    """How many deliveries the fairness key gets per turn, from 1 (the default) to 1000."""
    affinity_key: str
    """Prefers the worker that had this key last, without ordering the tasks. Ignored if there is a serial key."""
    cost: int
    """An estimate of what one attempt costs, such as tokens, for throttles that count cost. See `Job.report_cost`."""
    budget: int
    """The most that the task and all its sub-tasks may cost. Not for a sub-task, unless it is detached."""


def task(mailbox: str, payload: object = None, **fields: Unpack[TaskFields]) -> task_pb2.Task:
    """Creates a task for an agent (`planner`), a capability (`type:summarize`), or all agents (`*`).

    The payload is bytes, text, or a JSON-serializable value. Raises TypeError with the path of a part that is not, and
    ValueError if a field is unknown or invalid, or lacks a field that it needs, as `keep_result` needs `id`.
    """
    if isinstance(payload, Upload):
        raise TypeError("a batch can't have an Upload: pass it to `publish`")
    return build_task(mailbox, payload, fields)


def build_task(target: Target, payload: object, fields: TaskFields, *, keeps_nulls: bool = False) -> task_pb2.Task:
    """Like `task`, but also for an Upload, whose reference the caller must add. For `keeps_nulls`, see `omit_nulls`."""
    mailbox = mailbox_of(target)
    full, content_type, unset = (
        (b"", payload.content_type, 0) if isinstance(payload, Upload) else encode_payload(target, payload)
    )
    data, headers = as_sent(full, unset)
    capability = mailbox.removeprefix("type:") if checked_name(mailbox, "mailbox").startswith("type:") else ""
    built = task_pb2.Task(to=mailbox, payload=full if keeps_nulls else data, content_type=content_type, type=capability)
    for name, value in fields.items():
        try:
            built.MergeFrom(task_with(name, value))
        except ValueError as error:
            raise InvalidArgument(f"{name}={value!r}: {error}") from None
    if headers:
        built.headers.update(headers)
    if built.keep_result and not built.id:
        raise ValueError("keep_result needs an explicit id, to request the result again")
    check_required_keys(built)
    return built


def task_with(name: str, value: Any) -> task_pb2.Task:
    """A task that has only one field of `TaskFields`. Raises ValueError if the field is unknown or invalid."""
    field = f"{name[:-1]}ms" if name.endswith("_s") else name
    if field not in task_pb2.Task.DESCRIPTOR.fields_by_name:
        known = list(TaskFields.__annotations__)
        close = difflib.get_close_matches(name, known, 1)
        raise ValueError(f"unknown field; did you mean {close[0]}?" if close else f"the fields are {', '.join(known)}")
    if name == "priority":
        value = f"PRIORITY_{str(value).upper()}"
        if value not in task_pb2.Priority.keys():  # noqa: SIM118 - not a mapping.
            raise ValueError("expected one of low, medium, high, critical, urgent")
    elif name.endswith("_s"):
        value = milliseconds(checked_seconds(value, name))
    elif value is None:
        pass  # Protobuf treats it as unset.
    elif name == "headers" and isinstance(value, Mapping):
        for key, text in value.items():
            checked_text(key, f"the name {key!r}")
            checked_text(text, f"headers[{key!r}]")
    elif name == "if_busy":
        value = busy_policy_name(value)
    elif name == "fairness_weight":
        check_fairness_weight(value)
    elif name == "cost":
        check_cost(value)
    elif name == "budget":
        check_budget(value)
    elif name.endswith("_key"):
        checked_text(value, "a key")
    try:
        return task_pb2.Task(**{field: value})
    except PROTOBUF_ERRORS:
        expected = (
            "a duration that is not negative, and at most 49 days"
            if field != name
            else expected_for(task_pb2.Task, name)
        )
        raise ValueError(f"expected {expected}") from None


def single_task(mailbox: Target, payload: object, fields: TaskFields) -> task_pb2.Task:
    """Like `build_task`, but raises ValueError if the task would have more than one result."""
    if mailbox_of(mailbox) == "*":
        raise ValueError("a broadcast has many results: publish it with a requester, and read its `results`")
    if "repeat" in fields:
        raise ValueError("a task that repeats has many results: publish it with a requester, and read its `results`")
    return build_task(mailbox, payload, fields)


def subtask(mailbox: Target, payload: object, key: str, detached: bool, fields: TaskFields) -> task_pb2.Task:
    """Like `build_task`, for a sub-task that still lacks its id and its parent's name."""
    if fields.get("id") is not None:
        raise ValueError("the id of a sub-task is derived from its parent: pass a key instead of an id")
    checked_text(key, "key")
    if mailbox_of(mailbox) == "*" or fields.get("repeat"):
        raise ValueError("a sub-task can't be a broadcast or repeat: use `hub.publish`")
    others = fields.copy()
    keep_result = others.pop("keep_result", None)
    built = build_task(mailbox, well_formed(payload), others, keeps_nulls=True)
    built.keep_result = bool(keep_result)
    built.parent.detached = message_of(task_pb2.TaskParent, detached=detached).detached
    return built


def cleanup_task(
    mailbox: Target, payload: object, on: Iterable[CleanupOutcome], key: str, fields: TaskFields
) -> task_pb2.Task:
    """Like `subtask`, for a cleanup."""
    if isinstance(payload, Upload):
        raise TypeError("a cleanup can't have an Upload: pass a reference to the data")
    outcomes, known = checked_texts(on, "on"), get_args(CleanupOutcome)
    if not outcomes or not set(outcomes).issubset(known):
        raise invalid("on", f"a list of at least one of {', '.join(known)}", on)
    built = subtask(mailbox, payload, key, True, fields)
    built.parent.MergeFrom(
        task_pb2.TaskParent(cleanup_on=[f"OUTCOME_{each.upper()}" for each in sorted(set(outcomes))])
    )
    return built


def milliseconds(seconds: float) -> int:
    """Rounds a duration. A positive one never becomes 0, which the broker reads as "no limit"."""
    if not math.isfinite(seconds):
        raise ValueError("a duration must be a finite number of seconds")
    return max(1, round(seconds * 1000)) if seconds > 0 else round(seconds * 1000)
