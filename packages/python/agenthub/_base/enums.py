"""The values of the protocol's enums, as lower-case text. A value that is newer than the SDK is `unknown`."""

from typing import Any, Literal

from google.protobuf import message as protobuf

Outcome = Literal["succeeded", "failed", "cancelled", "expired", "delivered", "unspecified", "unknown"]
"""How a task has ended. `delivered`: a listener has got the task. `unspecified`: an interim result of the event bus."""

TaskState = Literal[
    "queued",
    "delayed",
    "running",
    "suspended",
    "succeeded",
    "failed",
    "cancelled",
    "expired",
    "dead",
    "delivered",
    "finished",
    "unknown",
]
"""The state of a task. `finished`: the task has ended, and the broker no longer knows the outcome."""

WaitCause = Literal[
    "turn",
    "delay",
    "backoff",
    "no_worker",
    "type",
    "credit",
    "work",
    "log",
    "owner",
    "ending",
    "throttle",
    "suspect",
    "input",
    "serial_key",
    "paused",
    "subtasks",
    "sleep",
    "old_workers",
    "step_cost",
    "outage",
    "held",
    "unknown",
]
"""Why a task has not ended. broker.proto explains each cause."""

CancelOutcome = Literal["cancelled", "too_late", "not_found", "unknown"]
"""What `Hub.cancel` has achieved."""

Priority = Literal["low", "medium", "high", "critical", "urgent"]
"""The priority of a task within its mailbox."""

BusyPolicy = Literal["queue", "replace", "interrupt", "reject"]
"""What a task does if an earlier task with its serial key has not ended; see `TaskFields.if_busy`."""


def enum_name(message: protobuf.Message, name: str) -> Any:
    """The value of an enum field without its prefix: WAIT_CAUSE_NO_WORKER is `no_worker`."""
    values = message.DESCRIPTOR.fields_by_name[name].enum_type.values_by_number  # type: ignore[union-attr]
    known = values.get(getattr(message, name))
    prefix = values[0].name.removesuffix("UNSPECIFIED")
    return known.name.removeprefix(prefix).lower() if known else "unknown"
