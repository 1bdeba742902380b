"""Folds how far the earlier runs of a handler have come. Pure."""

from dataclasses import dataclass

from agenthub._steps.ids import scope_of, with_outer_ids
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
        # The waits with an answer that no later suspension accounts for.
        self._answered: set[str] = set()
        # Whether a call has begun, failed or was discarded since the last suspension.
        self._has_moved = False

    def suspension_of(self, scope_id: str) -> SuspendedAt | None:
        """None if the scope was not running at the last suspension, or may take another path now."""
        position = self._positions.get(scope_id)
        return None if position is None else SuspendedAt(position, self._suspension_number)

    def answered_in(self, scope_id: str) -> set[str]:
        """The waits of the scope from before the last suspension, whose answers the handler may not have read."""
        return {each for each in self._answered - self.later_calls if scope_of(each) == scope_id}

    def add_call(self, call_id: str) -> None:
        if call_id not in self.calls:
            self._has_moved = True
            self.later_calls.add(call_id)
            self.calls.add(call_id)

    def end_wait(self, event: stream_pb2.WaitEnded) -> None:
        (self._answered.add if event.end == stream_pb2.WAIT_END_INPUT else self._answered.discard)(event.id)

    def add_suspension(self, number: int, event: stream_pb2.Suspended) -> None:
        for scope in event.scopes:
            self.add_call(scope.scope)
        # The handler was still working at a premature suspension.
        if not event.quiet_ms:
            # A run that has only waited again may have ignored the answers.
            if self._has_moved:
                self._answered.clear()
            self._has_moved = False
            self.later_calls.clear()
            self._suspension_number, self._positions = number, {each.scope: each.position for each in event.scopes}

    def end_try(self, step_id: str) -> None:
        """The next try of a failed step may make other calls."""
        self._has_moved = True
        if step_id in self._positions:
            self._positions = {each: at for each, at in self._positions.items() if step_id not in with_outer_ids(each)}

    def discard(self, recorded_at: int) -> None:
        """A call that runs again may get another outcome. That changes nothing before the outcome's event."""
        self._has_moved = True
        if recorded_at < self._suspension_number:
            self._positions.clear()
