"""Folds how far the earlier runs of a handler have come. Pure."""

from dataclasses import dataclass

from agenthub._steps.ids import with_outer_ids
from agenthub.v1 import stream_pb2


@dataclass(frozen=True, slots=True)
class SuspendedAt:
    """Where a scope was at a suspension."""

    position: int
    """How many outcomes the scope had got."""
    number: int
    """The event number of the suspension."""


class Progress:
    """The calls that a task has, and the point up to which an unchanged handler makes no others."""

    def __init__(self) -> None:
        self.calls: set[str] = set()
        """The ids of all calls with an event, including withdrawn and discarded calls, and steps that were cut off."""
        self.later_calls: set[str] = set()
        """Those of them that have begun after the last suspension."""
        self._positions: dict[str, int] = {}
        self._suspension_number = 0

    def suspension_of(self, scope_id: str) -> SuspendedAt | None:
        """None if the scope was not running at the last suspension, or may take another path now."""
        position = self._positions.get(scope_id)
        return None if position is None else SuspendedAt(position, self._suspension_number)

    def add_call(self, call_id: str) -> None:
        if self._positions and call_id not in self.calls:
            self.later_calls.add(call_id)
        self.calls.add(call_id)

    def add_suspension(self, number: int, event: stream_pb2.Suspended) -> None:
        for scope in event.scopes:
            self.add_call(scope.scope)
        # The handler was still working at a premature suspension.
        if not event.quiet_ms:
            self.later_calls.clear()
            self._suspension_number, self._positions = number, {each.scope: each.position for each in event.scopes}

    def end_try(self, step_id: str) -> None:
        """The next try of a failed step may make other calls."""
        if step_id in self._positions:
            self._positions = {each: at for each, at in self._positions.items() if step_id not in with_outer_ids(each)}

    def discard(self, recorded_at: int) -> None:
        """A call that runs again may get another outcome. That changes nothing before the outcome's event."""
        if recorded_at < self._suspension_number:
            self._positions.clear()
