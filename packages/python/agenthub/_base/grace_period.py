"""Decides which steps a stopping worker still starts."""

import math

# How much longer than its predecessors a step may take that starts in the second half.
MARGIN = 1.5


class GracePeriod:
    """All times are seconds on the monotonic clock."""

    has_begun = False
    _half_at = _end_at = math.inf

    def __init__(self, outer: "GracePeriod | None" = None) -> None:
        """`outer` is the period of a worker's hub."""
        self._outer = outer

    @property
    def is_stopping(self) -> bool:
        """Whether this period or the outer one has begun."""
        return self.has_begun or (self._outer is not None and self._outer.has_begun)

    def begin(self, now: float, seconds: float) -> None:
        """A further call can only shorten the period."""
        self._half_at = min(self._half_at, now + seconds / 2)
        self._end_at = min(self._end_at, now + seconds)
        self.has_begun = True

    def remaining_s(self, now: float) -> float:
        """Until the end of this period or of the outer one."""
        return min(self._end_at - now, self._outer.remaining_s(now) if self._outer else math.inf)

    def admits(self, now: float, expected_s: float, outer_started_at: float = -math.inf) -> bool:
        """`expected_s` is how long the task's previous steps took. The outer step is the one around the new step."""
        remaining_s = self._end_at - now
        if now < self._half_at:
            return expected_s <= remaining_s
        # A step that is shorter than half of the period needs its inner steps to finish.
        return now - outer_started_at < self._end_at - self._half_at and expected_s * MARGIN < remaining_s
