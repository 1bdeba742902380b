"""Replays and deletes dead letters."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

from agenthub._base.arguments import checked_name, checked_texts, invalid
from agenthub._connection.link import Link
from agenthub.v1 import admin_pb2

DeadLetterIds = Iterable[str] | Literal["all"]


@dataclass(frozen=True)
class ReplayResult:
    """What a replay has done with the selected dead letters."""

    replayed: int
    skipped: int
    """How many stay, because their tasks have `no_replay`."""
    skipped_reruns: int
    """How many stay, because they were run again as new tasks. Replaying one needs its id and `confirm`."""
    warning: str
    """The broker's explanation of `skipped_reruns`, or ''."""


def origin_of(mailbox: str) -> str:
    """A listed dead letter has the mailbox `dead:<origin>`. `dead:reply:<origin>` has kept results instead."""
    origin = checked_name(mailbox, "mailbox").removeprefix("dead:")
    if origin.startswith("reply:"):
        raise invalid("mailbox", "that of an agent or a capability", mailbox)
    return origin


def task_ids_of(ids: DeadLetterIds) -> list[str] | None:
    """The ids for the broker, where an empty list means all dead letters. None if nothing is selected."""
    if ids == "all":
        return []
    if ids is None or isinstance(ids, str):
        raise invalid("ids", 'a list of task ids, or "all"', ids)
    return checked_texts(ids, "ids") or None


def replay(link: Link, request: admin_pb2.ReplayDeadLettersRequest) -> ReplayResult:
    """Does not retry, because a task that has failed again meanwhile would be replayed twice."""
    response = link.call(lambda: link.admin.ReplayDeadLetters, request, retry_s=0)
    return ReplayResult(response.replayed, response.skipped, response.skipped_reruns, response.warning)


def delete(link: Link, request: admin_pb2.PurgeMailboxRequest) -> int:
    """Does not retry, because the count would lack what the first call has deleted."""
    return int(link.call(lambda: link.admin.PurgeMailbox, request, retry_s=0).purged)
