"""Replays and deletes dead letters, and cancels the tasks of a fairness key."""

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
    """How many stay, because their tasks have `no_replay`, or their root or parent may still continue them."""
    skipped_reruns: int
    """How many stay, because they were run again as new tasks. Replaying one needs its id and `confirm`."""
    warning: str
    """The broker's explanation of `skipped` and `skipped_reruns`, or ''."""


def origin_of(mailbox: str) -> str:
    """A listed dead letter has the mailbox `dead:<origin>`. `dead:reply:<origin>` has kept results instead."""
    origin = checked_name(mailbox, "mailbox").removeprefix("dead:")
    if origin.startswith("reply:"):
        raise invalid("mailbox", "that of an agent or a capability", mailbox)
    return origin


def checked_key(fairness_key: str) -> str:
    """An empty filter is usually an unset variable, and must not stand for all tasks."""
    if not checked_name(fairness_key, "fairness_key"):
        raise invalid("fairness_key", "text that is not empty", fairness_key)
    return fairness_key


def selection_of(ids: DeadLetterIds | None, fairness_key: str | None) -> tuple[list[str] | None, str]:
    """The ids and the group for the broker, where no ids mean all. The ids are None if nothing is selected."""
    group = "" if fairness_key is None else f"fairness-key:{checked_key(fairness_key)}"
    if ids == "all" or (ids is None and group):
        return [], group
    if ids is None or isinstance(ids, str):
        raise invalid("ids", 'a list of task ids, or "all"', ids)
    return checked_texts(ids, "ids") or None, group


def replay(link: Link, request: admin_pb2.ReplayDeadLettersRequest) -> ReplayResult:
    """Does not retry, because a task that has failed again meanwhile would be replayed twice."""
    response = link.call(lambda: link.admin.ReplayDeadLetters, request, retry_s=0)
    return ReplayResult(response.replayed, response.skipped, response.skipped_reruns, response.warning)


def delete(link: Link, request: admin_pb2.PurgeMailboxRequest) -> int:
    """Does not retry, because the count would lack what the first call has deleted."""
    return int(link.call(lambda: link.admin.PurgeMailbox, request, retry_s=0).purged)


def cancel(link: Link, request: admin_pb2.CancelTasksRequest) -> int:
    """Does not retry, like `delete`."""
    return int(link.call(lambda: link.admin.CancelTasks, request, retry_s=0).cancelled)
