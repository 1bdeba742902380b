"""Derives the ids of sub-tasks, with the same hash as the other SDKs."""

from collections import Counter

from agenthub._base.digests import digest
from agenthub.v1 import session_pb2, task_pb2


class SubtaskIds:
    """The ids for one delivery. Not thread-safe.

    The same key, or the same encoded payload, gives the same id in a retry, in any order of calls. Equal values may be
    encoded differently by another SDK or, if they are unordered, by another process.
    """

    def __init__(self, delivery: session_pb2.Delivery) -> None:
        self._parent = delivery.task.to, delivery.task.id, str(delivery.accepted_at_ms)
        self._occurrences: Counter[str] = Counter()

    def next(self, child: task_pb2.Task, key: str, step_id: str = "", counts: Counter[str] | None = None) -> str:
        """The id for the key or, without one, for the next occurrence of the mailbox, type and payload.

        Each step has its own ids, because a later run does not repeat the calls of a recorded step. Each try of a step
        has its own `counts`.
        """
        own = self._next(child, key, step_id, self._occurrences if counts is None else counts)
        return digest("cleanup", own) if child.parent.cleanup_on else own

    def _next(self, child: task_pb2.Task, key: str, step_id: str, counts: Counter[str]) -> str:
        parent = (*self._parent, step_id) if step_id else self._parent
        if key:
            return digest(*parent, child.to, "key", key)
        parts: tuple[str | bytes, ...] = *parent, child.to, "payload", child.type, child.payload
        if child.HasField("payload_ref"):
            parts = *parent, child.to, "upload", child.type, child.payload_ref.sha256, *options_of(child)
        # Counted by digest, so that the payload does not stay in memory.
        content = digest(*parts) + ("cleanup" if child.parent.cleanup_on else "")
        occurrence = counts[content]
        counts[content] += 1
        return digest(*parts, str(occurrence))


def conflicts(calls: dict[str, str], child_id: str, child: task_pb2.Task) -> bool:
    """Adds a call with a key to `calls`, and returns whether an earlier one with that id has asked for something else.

    A call without a payload only asks for the result of the earlier one.
    """
    content = child.payload_ref.sha256 or child.payload
    call = digest(child.type, content, child.context_id, *headers_of(child))
    return calls.setdefault(child_id, call) != call and bool(content)


def options_of(child: task_pb2.Task) -> list[str]:
    """Uploads end in any order, so their numbers can't tell calls with equal payloads apart. These fields do."""
    return [child.context_id, "detached" if child.parent.detached else "", *headers_of(child)]


def headers_of(child: task_pb2.Task) -> list[str]:
    return sorted(digest(*header) for header in child.headers.items())
