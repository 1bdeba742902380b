"""Erasures: starting one, and polling its status."""

from dataclasses import dataclass
from typing import Any, Literal, get_args

import grpc

from agenthub._base.arguments import PROTOBUF_ERRORS, InvalidArgument, invalid
from agenthub._base.enums import enum_name
from agenthub._base.errors import HubError
from agenthub._connection.link import Link
from agenthub.v1 import admin_pb2

ErasureStage = Literal["started", "deleted", "done"]
"""What to wait for. `started`: the erasure is durable. `deleted`: no API returns the data.
`done`: its bytes are gone, unless the erasure has warnings."""

# The pause between two polls doubles from the first to the second value, in seconds.
FIRST_POLL_S = 0.05
MAX_POLL_S = 1.0
TEMPORARY_CODES = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED, grpc.StatusCode.DEADLINE_EXCEEDED}


@dataclass(frozen=True)
class Erasure:
    """The status of an erasure. Times are in Unix milliseconds."""

    id: str
    requested_by: str
    """The principal that started it."""
    selects: Literal["task", "conversation", "header", "unknown"]
    """The kind of its selector, whose values are not stored."""
    dry_run: bool
    state: Literal["deleting", "scrubbing", "done", "unknown"]
    """`deleting`: the tasks are being found, cancelled and deleted; a dry run only finds them, and then is `done`.
    `scrubbing`: no API returns the data, and its bytes are being removed from the files."""
    tasks: int
    """The tasks that were found so far, including descendants."""
    unfinished: int
    """How many of them were unfinished."""
    created_at_ms: int
    due_at_ms: int
    """When it should be done."""
    deleted_at_ms: int | None
    """Since when no API returns the data."""
    done_at_ms: int | None
    waiting_for: str
    """What it waits for, or why its last step has failed, which is retried; otherwise ''."""
    warnings: tuple[str, ...]
    """Why data may remain, for example because no task matched."""
    out_of_reach: tuple[str, ...] = ()
    """The kinds of copies that no erasure removes, such as backups."""


def erase_request(
    task: tuple[str, str] | None, context_id: str | None, header: tuple[str, str] | None, *, dry_run: bool
) -> admin_pb2.EraseTasksRequest:
    """Raises InvalidArgument, which never quotes the selector: a program's log would keep what is being erased."""
    if sum(each is not None for each in (task, context_id, header)) != 1:
        raise InvalidArgument("pass exactly one of task, context_id and header")
    if not isinstance(dry_run, bool):
        raise invalid("dry_run", "True or False", dry_run)
    selector: dict[str, Any] = {"context_id": context_id}
    if task is not None:
        selector = {"task": fields_of(task, "task", "mailbox", "id")}
    elif header is not None:
        selector = {"header": fields_of(header, "header", "name", "value")}
    try:
        return admin_pb2.EraseTasksRequest(dry_run=dry_run, **selector)
    except PROTOBUF_ERRORS:
        raise InvalidArgument(f"{next(iter(selector))} must consist of valid Unicode text") from None


def fields_of(pair: object, argument: str, first: str, second: str) -> dict[str, object]:
    match pair:
        case (one, other):
            return {first: one, second: other}
    raise InvalidArgument(f"{argument} must be a tuple ({first}, {second})")


def check_stage(until: ErasureStage) -> None:
    if until not in get_args(ErasureStage):
        raise invalid("until", "started, deleted or done", until)


def start(link: Link, request: admin_pb2.EraseTasksRequest) -> Erasure:
    """The call is not retried, because each call starts another erasure."""
    return erasure_of(link.call(lambda: link.admin.EraseTasks, request, retry_s=0).erasure)


def get(link: Link, erasure_id: str) -> Erasure:
    """Raises HubError with NOT_FOUND for an unknown erasure."""
    return erasure_of(link.call(lambda: link.admin.GetErasure, admin_pb2.GetErasureRequest(id=erasure_id)).erasure)


def find(link: Link, erasure_id: str) -> Erasure | None:
    try:
        return get(link, erasure_id)
    except HubError as error:
        if error.code == grpc.StatusCode.NOT_FOUND:
            return None
        raise


def list_all(link: Link) -> list[Erasure]:
    response = link.call(lambda: link.admin.ListErasures, admin_pb2.ListErasuresRequest())
    return [erasure_of(erasure) for erasure in response.erasures]


def poll(link: Link, erasure: Erasure, until: ErasureStage) -> Erasure:
    """Returns the first status that has reached the stage."""
    pause_s = FIRST_POLL_S
    while not has_reached(erasure, until):
        if link.terminated.wait(pause_s):
            raise link.end_error()
        pause_s = min(2 * pause_s, MAX_POLL_S)
        try:
            erasure = get(link, erasure.id)
        except HubError as error:
            # The erasure outlives a restart of its broker.
            if error.code not in TEMPORARY_CODES:
                raise
    return erasure


def has_reached(erasure: Erasure, stage: ErasureStage) -> bool:
    return stage == "started" or erasure.state == "done" or (stage == "deleted" and erasure.state == "scrubbing")


def erasure_of(message: admin_pb2.Erasure) -> Erasure:
    return Erasure(
        id=message.id,
        requested_by=message.requested_by,
        selects=enum_name(message, "selects"),
        dry_run=message.dry_run,
        state=enum_name(message, "state"),
        tasks=message.tasks,
        unfinished=message.unfinished,
        created_at_ms=message.created_at_ms,
        due_at_ms=message.due_at_ms,
        deleted_at_ms=message.deleted_at_ms or None,
        done_at_ms=message.done_at_ms or None,
        waiting_for=message.waiting_for,
        warnings=tuple(message.warnings),
        out_of_reach=tuple(message.out_of_reach),
    )
