"""Folds the recorded hand-overs of one scope."""

from dataclasses import dataclass, replace

from agenthub.v1 import stream_pb2


@dataclass(frozen=True, slots=True)
class Entry:
    """A `HandOver` event."""

    id: str
    number: int
    position: int
    calls: int
    cancelled_after_ms: int | None = None
    is_loose: bool = False
    """Its position does not apply, and its call may never come, for example because it has followed a discarded error."""


class Entries:
    """Applies all discards in one pass, because a large fan-out may have thousands of them."""

    def __init__(self) -> None:
        self._entries: dict[str, Entry] = {}
        # The event numbers of each discarded outcome and of its discard.
        self._discards: list[tuple[int, int]] = []
        self.loose_until = 0
        """The entries up to this event are from an execution that may rightly have made other calls."""

    def add(self, number: int, event: stream_pb2.HandOver) -> None:
        cancelled_after_ms = event.cancelled_after_ms if event.HasField("cancelled_after_ms") else None
        self._entries.pop(event.id, None)
        self._entries[event.id] = Entry(event.id, number, event.position, event.calls, cancelled_after_ms)

    def number_of(self, call_id: str) -> int:
        """0 if the call has no entry."""
        return entry.number if (entry := self._entries.get(call_id)) else 0

    def discard(self, number: int, call_id: str, record_number: int) -> None:
        """Drops the entry of a call, and the cancellations since the handler has got its outcome."""
        entry = self._entries.pop(call_id, None)
        self._discards.append((entry.number if entry else record_number, number))

    def remaining(self) -> list[Entry]:
        discards, loose_until, remaining = sorted(self._discards, reverse=True), 0, []
        for entry in self._entries.values():
            while discards and discards[-1][0] < entry.number:
                loose_until = max(loose_until, discards.pop()[1])
            if entry.number > loose_until:
                remaining.append(entry if entry.number > self.loose_until else replace(entry, is_loose=True))
            elif entry.cancelled_after_ms is None:
                remaining.append(replace(entry, is_loose=True))
        return remaining
