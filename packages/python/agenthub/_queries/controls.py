"""Pauses and throttles that are set at run time."""

from dataclasses import dataclass

from agenthub._base.arguments import checked_text
from agenthub._connection.link import Link
from agenthub.v1 import admin_pb2


@dataclass(frozen=True)
class Throttle:
    """The limits for each mailbox that matches a glob."""

    mailboxes: str
    """A mailbox, or a glob with `*` and `?`."""
    limits: tuple[str, ...]
    """Concurrency limits such as `5`, and rate limits such as `60/1m`."""


def limit_text(limit: int | str) -> str:
    """A limit as the broker reads it."""
    return str(limit) if isinstance(limit, int) else checked_text(limit, "limits")


def pause(link: Link, request: admin_pb2.PauseMailboxRequest) -> bool:
    """Returns False if the mailbox was paused already."""
    return bool(link.call(lambda: link.admin.PauseMailbox, request).changed)


def resume(link: Link, request: admin_pb2.ResumeMailboxRequest) -> bool:
    """Returns False if the mailbox was not paused."""
    return bool(link.call(lambda: link.admin.ResumeMailbox, request).changed)


def set_throttle(link: Link, request: admin_pb2.SetThrottleRequest) -> Throttle:
    """Returns the throttle as the broker has stored it."""
    return throttle_of(link.call(lambda: link.admin.SetThrottle, request).throttle)


def remove_throttle(link: Link, request: admin_pb2.RemoveThrottleRequest) -> bool:
    """Returns whether there was such a throttle."""
    return bool(link.call(lambda: link.admin.RemoveThrottle, request).removed)


def list_throttles(link: Link) -> list[Throttle]:
    """The throttles, sorted by glob."""
    response = link.call(lambda: link.admin.ListThrottles, admin_pb2.ListThrottlesRequest())
    return [throttle_of(throttle) for throttle in response.throttles]


def throttle_of(message: admin_pb2.Throttle) -> Throttle:
    return Throttle(message.mailboxes, tuple(message.limits))
