"""How often a step is tried, and for how long. Pure."""

import math
from dataclasses import dataclass
from datetime import timedelta

from agenthub._base.arguments import MAX_UINT32, invalid
from agenthub._steps import time_limits


@dataclass(frozen=True)
class Retry:
    """The retry policy of a step. The delay doubles with each try, and has jitter."""

    max_attempts: int = 5
    """How often the function is called, including the first call."""
    backoff_s: float = 1
    """The longest delay after the first failure."""
    max_backoff_s: float = 60
    """The longest delay after any failure."""
    outage_s: float = 0
    """For so long, the errors of an unavailable service postpone the task, and don't count as tries. If it is set, a
    request that the service has refused as invalid is not repeated."""

    def __post_init__(self) -> None:
        if type(self.max_attempts) is not int or self.max_attempts < 1:
            raise invalid("max_attempts", "an integer of at least 1", self.max_attempts)
        for name in "backoff_s", "max_backoff_s", "outage_s":
            seconds = getattr(self, name)
            if not isinstance(seconds, int | float) or not 0 <= seconds * 1000 <= MAX_UINT32:
                raise invalid(name, "a number of seconds, from 0 to 49 days", seconds)


OUTAGE_RETRY = Retry(outage_s=3600)
"""The `retry` for a call of a model: it waits for up to an hour while the provider is unavailable."""

RetryOption = bool | int | Retry | None
Timeout = float | timedelta | None


def delay_ms(retry: Retry, failures: int, random: float) -> int:
    """The delay after so many failures. `random` is between 0 and 1.

    Jitter never makes a long delay local, because only a suspended task can move away from a broken worker.
    """
    longest_s = min(retry.backoff_s * 2.0 ** min(failures - 1, 64), max(retry.max_backoff_s, retry.backoff_s))
    longest_ms = round(longest_s * 1000)
    shortest_ms = max(
        longest_ms / 2, time_limits.MAX_LOCAL_DELAY_MS + 1 if longest_ms > time_limits.MAX_LOCAL_DELAY_MS else 0
    )
    return round(shortest_ms + (longest_ms - shortest_ms) * random)


@dataclass(frozen=True, slots=True)
class StepPolicy:
    """The options of a step, or the defaults of a hub or a worker."""

    retry: Retry | None = None
    timeout_s: float | None = None

    def overridden(self, retry: RetryOption, timeout_s: Timeout, prefix: str = "") -> "StepPolicy":
        """None keeps a value. Raises InvalidArgument, with `prefix` before the name of the option."""
        if retry is None and timeout_s is None:
            return self
        return StepPolicy(
            self.retry if retry is None else retry_of(retry, f"{prefix}retry"),
            self.timeout_s if timeout_s is None else seconds_of(timeout_s, f"{prefix}timeout_s"),
        )


NO_POLICY = StepPolicy()


def retry_of(option: object, name: str) -> Retry | None:
    if isinstance(option, bool):
        return Retry() if option else None
    if isinstance(option, int) and option > 0:
        return Retry(option)
    if isinstance(option, Retry):
        return option
    raise invalid(name, "True, False, a number of attempts, or a Retry", option)


def seconds_of(timeout: object, name: str) -> float | None:
    seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    if not isinstance(seconds, int | float) or math.isnan(seconds):
        raise invalid(name, "a number of seconds or a timedelta", timeout)
    # The time until a recorded deadline may be negative when a later run passes the step.
    return None if seconds * 1000 > MAX_UINT32 else max(seconds, 0)
