"""Checks the arguments of steps and waits. A retry would pass the same ones, so each error is permanent."""

import math
from datetime import timedelta

from agenthub._base.errors import StepMisuse
from agenthub._payloads.schemas import Schema
from agenthub._steps import time_limits
from agenthub._steps.codecs import Codec, codec_of
from agenthub._steps.retry_policy import RetryOption, StepPolicy, Timeout
from agenthub._tasks.cost import check_cost
from agenthub._tasks.fields import milliseconds

# The broker's limits.
MAX_NAME_BYTES = 256
MAX_SCHEMA_BYTES = 32 * 1024


def check_label(text: object, what: str, *, required: bool = False) -> None:
    """Checks a name or a key."""
    try:
        size = len(text.encode()) if isinstance(text, str) else -1
    except UnicodeEncodeError:
        size = -1
    if not int(required) <= size <= MAX_NAME_BYTES:
        raise StepMisuse(f"{what} must be text of {int(required)} to {MAX_NAME_BYTES} bytes, not {text!r:.300}")


def check_step(name: str, function: object, key: str, cost: int | None) -> None:
    check_label(name, "the name of a step", required=True)
    if key != "":
        check_label(key, "the key of a step")
    if cost is not None:
        check_estimate(cost, name)
    if not callable(function):
        raise StepMisuse(
            f"the step {name!r} needs a function, not a {type(function).__name__}: "
            "pass `lambda: call()` instead of `call()`, so that a later run can skip the call"
        )


def checked_policy(defaults: StepPolicy, retry: RetryOption, timeout_s: Timeout, name: str) -> StepPolicy:
    try:
        return defaults.overridden(retry, timeout_s)
    except ValueError as error:
        raise StepMisuse(f"the step {name!r}: {error}") from None


def check_estimate(cost: object, name: str) -> None:
    try:
        check_cost(cost)
    except ValueError as error:
        raise StepMisuse(f"the step {name!r}: {error}") from None


def checked_codec(kind: Schema | None, what: str, advice: str = "") -> Codec:
    try:
        return codec_of(kind)
    except TypeError as error:
        raise StepMisuse(f"{what}: {error}{advice}") from None


def checked_schema(codec: Codec) -> str:
    try:
        schema = codec.schema()
    except (RuntimeError, TypeError) as error:
        raise StepMisuse(str(error)) from None
    if (size := len(schema.encode())) > MAX_SCHEMA_BYTES:
        raise StepMisuse(f"the JSON Schema of the answer has {size} bytes: the limit is {MAX_SCHEMA_BYTES}")
    return schema


def wait_ms(duration: float | timedelta, what: str) -> int:
    """A negative duration, such as the time until a date that has passed, is 0."""
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if (
        isinstance(seconds, str)
        or not hasattr(seconds, "__float__")
        or math.isnan(seconds)
        or seconds > time_limits.MAX_WAIT_S
    ):
        raise StepMisuse(f"{what} must be a number of seconds or a timedelta, of at most ten years, not {duration!r}")
    return milliseconds(max(float(seconds), 0))
