"""Decides what the journal keeps of the exception or the value of a step's function."""

import contextlib
import itertools
import json

from agenthub._base.errors import StepMisuse
from agenthub._payloads.values import well_formed
from agenthub._tasks.failures import (
    chain_of,
    classify,
    is_cancellation,
    is_suspension,
    message_of,
    public_error_of,
    unreadable_of,
)
from agenthub._tasks.step_errors import StepError, failure_of
from agenthub._workers.steps.branches import current_branch, is_cancelling
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.scope import Scope
from agenthub.v1 import stream_pb2

# The broker's limit for the type and the message together.
ERROR_BYTES = 8 * 1024
TYPE_BYTES = 256
MESSAGE_BYTES = ERROR_BYTES - TYPE_BYTES
FIELDS_BYTES = 8 * 1024
# Exceptions often have these as slots, properties or attributes of their class.
COMPUTED_FIELDS = "code", "errno", "filename", "status", "status_code", "strerror"


def recorded_error(run: Run, scope: Scope, error: BaseException) -> stream_pb2.StepError | None:
    """None for an exception that is no outcome of the step, and passes through unchanged."""
    if not run.can_record or run.unwinding or scope.has_lost_wait or is_suspension(error):
        return None
    # Otherwise the function has only waited for something else that was cancelled.
    if is_cancellation(error) and (is_cancelling(current_branch()) or scope.ancestors[0].is_abandoned):
        return None
    classified, chain = classify(error, unreadable_of(run.delivered)), list(chain_of(error))
    if classified.retry_later_ms or any(isinstance(each, StepMisuse) or each in run.calls.refusals for each in chain):
        return None
    error = failure_of(error) or error
    if isinstance(error, StepError):
        kind, message = error.type, error.message
    else:
        kind, message = type(error).__name__, message_of(error)
    is_final = any(isinstance(each, StepError) and each.final for each in chain)
    return stream_pb2.StepError(
        type=shortened(kind, TYPE_BYTES),
        message=shortened(message, ERROR_BYTES - len(shortened(kind, TYPE_BYTES).encode())),
        permanent=classified.permanent or is_final,
        fields=fields_of(error),
        final=is_final,
        public_error=shortened(public_error_of(error), ERROR_BYTES) if classified.permanent else "",
    )


def fields_of(error: BaseException) -> str:
    """The public attributes that are JSON values, as a JSON object. If they are too large, the smallest ones stay."""
    attributes = dict(error.fields if isinstance(error, StepError) else vars(error))
    for name in () if isinstance(error, StepError) else COMPUTED_FIELDS:
        with contextlib.suppress(Exception):
            if (value := getattr(error, name)) is not None:
                attributes[name] = value
    members = []
    for name, value in attributes.items():
        with contextlib.suppress(RecursionError, TypeError, ValueError):
            if not name.startswith("_"):
                members.append(json.dumps({name: value}, allow_nan=False, separators=(",", ":"))[1:-1])
    members.sort(key=len)
    sizes = itertools.accumulate(len(each) + 1 for each in members)
    kept = [each for each, size in zip(members, sizes, strict=True) if size < FIELDS_BYTES]
    return "{" + ",".join(kept) + "}" if kept else ""


def shortened(text: str, max_bytes: int) -> str:
    return well_formed(text).encode()[:max_bytes].decode(errors="ignore")
