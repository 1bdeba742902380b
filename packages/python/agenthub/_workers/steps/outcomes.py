"""Decides what the journal keeps of the exception or the value of a step's function."""

import functools

from agenthub._base.errors import StepMisuse
from agenthub._base.logs import log
from agenthub._tasks.failures import chain_of, classify, is_cancellation, is_suspension, unreadable_of, valid_unicode
from agenthub._tasks.step_errors import StepError
from agenthub._workers.steps.run import Run
from agenthub.v1 import stream_pb2

# Together within the broker's limit of 8 KiB.
TYPE_BYTES = 256
MESSAGE_BYTES = 8 * 1024 - TYPE_BYTES


def recorded_error(run: Run, error: Exception) -> stream_pb2.StepError | None:
    """None for an exception that is no outcome of the step, and passes through unchanged."""
    if run.aborted.is_set() or run.output.has_failed or is_cancellation(error) or is_suspension(error):
        return None
    verdict = classify(error, unreadable_of(run.delivered))
    if verdict.retry_later_ms or any(
        isinstance(each, StepMisuse) or each in run.calls.refusals for each in chain_of(error)
    ):
        return None
    if isinstance(error, StepError):
        kind, message = error.type, error.message
    else:
        kind, message = type(error).__name__, message_of(error)
    return stream_pb2.StepError(
        type=shortened(kind, TYPE_BYTES), message=shortened(message, MESSAGE_BYTES), permanent=verdict.permanent
    )


def message_of(error: BaseException) -> str:
    if isinstance(error, BaseExceptionGroup):
        # The text of a group only counts its members.
        return "; ".join(f"{type(each).__name__}: {message_of(each)}" for each in error.exceptions)
    try:
        return str(error)
    except Exception:  # noqa: BLE001 - a faulty `__str__` must not hide the error.
        return ""


def shortened(text: str, max_bytes: int) -> str:
    return valid_unicode(text).encode()[:max_bytes].decode(errors="ignore")


def warn_if_type_is_lost(name: str, returned: object, decoded: object) -> None:
    """Type checkers assume that a step returns what its function returns, also if the function is a lambda."""
    while type(returned) is list and type(decoded) is list and returned:
        returned, decoded = returned[0], decoded[0]
    if not isinstance(returned, type(decoded)) and not isinstance(returned, (tuple, bytearray, memoryview)):
        warn_once(name, type(returned).__name__, type(decoded).__name__)


@functools.lru_cache(maxsize=1024)
def warn_once(name: str, returned: str, decoded: str) -> None:
    log.warning(
        "the step %s gives a %s, although its function has returned a %s: pass the type to `step` as `result`, or "
        "annotate the function's return type",
        repr(name),
        decoded,
        returned,
    )
