"""Classifies and describes the exception of a handler, including wrapped and grouped exceptions."""

import asyncio
import concurrent.futures
import traceback
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

import grpc

from agenthub._base.errors import (
    HubError,
    InvalidOutput,
    InvalidResultError,
    LargePayloadError,
    PermanentError,
    RetryLater,
    StepMisuse,
    Suspended,
)
from agenthub._tasks.messages import Payload, TaskFailedError
from agenthub._tasks.step_errors import AnswerTimeout, StepError, failure_of

MAX_DEPTH = 16
ERROR_CHARS = 4096
STACK_CHARS = 8192
# One long message must not displace the frames.
STACK_ENTRY_CHARS = 1024

PERMANENT = "_agenthub_permanent"

CANCELLATIONS = asyncio.CancelledError, concurrent.futures.CancelledError

Ancestors = tuple[BaseException, ...]


@dataclass(frozen=True)
class Classification:
    """What becomes of a task whose handler has raised. By default, the attempt has failed and the task is retried."""

    permanent: bool = False
    retry_later_ms: int = 0
    """If set, the task is requeued for that long without using an attempt."""
    hold_mailbox: bool = False


def mark_permanent(error: BaseException) -> None:
    """Makes an exception of any class count as a `PermanentError`."""
    vars(error)[PERMANENT] = True


def classify(
    error: BaseException, unreadable: Sequence[BaseException] = (), ancestors: Ancestors = ()
) -> Classification:
    """The outermost exception of a known kind decides. `unreadable` has the errors from parsing what was delivered."""
    if PERMANENT in vars(error):
        return Classification(permanent=True)
    error = failure_of(error) or error
    if isinstance(error, (PermanentError, AnswerTimeout)) or any(error is each for each in unreadable):
        return Classification(permanent=True)
    if isinstance(error, HubError) and is_final(error):
        return Classification(permanent=True)
    if isinstance(error, RetryLater):
        return Classification(retry_later_ms=error.ms, hold_mailbox=error.hold_mailbox)
    if isinstance(error, StepError):
        # Not by its cause, which only the first run has.
        return Classification(permanent=error.permanent)
    if isinstance(error, TaskFailedError):
        # The sub-task has used up its attempts, which would multiply with those of this task.
        return Classification(permanent=error.result.outcome != "expired" or error.is_from_earlier_attempt)
    inner = [each for each in inner_errors(error, ancestors) if not isinstance(each, Suspended)]
    classified = [classify(each, unreadable, (*ancestors, error)) for each in inner]
    if any(each.permanent for each in classified):
        return Classification(permanent=True)
    delays = [each.retry_later_ms for each in classified]
    if not delays or not all(delays):
        return Classification()
    return Classification(retry_later_ms=max(delays), hold_mailbox=any(each.hold_mailbox for each in classified))


def unreadable_of(delivered: Iterable[Payload | None]) -> list[ValueError]:
    """The argument of `classify` for a task, its state and its inputs."""
    return [each.unreadable for each in delivered if each and each.unreadable]


def is_final(error: HubError) -> bool:
    """Whether the same call would fail in every later attempt."""
    if error.code == grpc.StatusCode.RESOURCE_EXHAUSTED:
        # A tree names the parent if its limit or budget will not make room for the sub-task.
        return error.field == "task.parent" or error.limit == "limits.taskBytes"
    return error.code in (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.DATA_LOSS)


def lacks_budget(error: BaseException) -> bool:
    """Whether a budget has refused the call, or a call inside the failed step or sub-task."""
    if isinstance(error, HubError) and error.limit:
        return error.limit == "task.budget"
    # A result has the limit of a refusal only in its text. The `__str__` of a handler's own error may raise.
    texts = (error.result.error,) if isinstance(error, TaskFailedError) else error.args
    return any(isinstance(each, str) and "(task.budget)" in each for each in texts)


def is_suspension(error: BaseException, ancestors: Ancestors = ()) -> bool:
    """Whether the exception is a suspension, or only wraps or groups suspensions and cancellations."""
    if isinstance(error, Suspended):
        return True
    inner = inner_errors(error, ancestors)
    return bool(inner) and all(is_suspension(each, (*ancestors, error)) for each in inner)


def describe(error: BaseException) -> str:
    """`Class: message`, followed by its causes after `: `, with the members of a group separated by `; `."""
    return valid_unicode(describe_chain(error, ()))[:ERROR_CHARS]


def message_of(error: BaseException) -> str:
    if isinstance(error, BaseExceptionGroup):
        # The text of a group only counts its members.
        return "; ".join(f"{type(each).__name__}: {message_of(each)}" for each in error.exceptions)
    try:
        return str(error)
    except Exception:  # noqa: BLE001 - a faulty `__str__` must not hide the error.
        return ""


def public_error_of(error: BaseException, ancestors: Ancestors = ()) -> str:
    """The own message of the outermost `PermanentError`, or ''. Its causes and wrappers are not meant for end users."""
    if failure := failure_of(error):
        return failure.public_error
    if isinstance(error, (InvalidOutput, InvalidResultError, LargePayloadError, StepMisuse)):
        return ""
    if isinstance(error, PermanentError):
        return valid_unicode(message_of(error))[:ERROR_CHARS]
    texts = (public_error_of(each, (*ancestors, error)) for each in inner_errors(error, ancestors))
    return next(filter(None, texts), "")


def stack_of(error: BaseException) -> str:
    """The traceback with its causes. A long one keeps its beginning, the root cause, and its end."""
    entries = [shorten(valid_unicode(each), STACK_ENTRY_CHARS) for each in traceback.format_exception(error)]
    return shorten("".join(entries).rstrip(), STACK_CHARS)


def chain_of(error: BaseException, ancestors: Ancestors = ()) -> Iterator[BaseException]:
    """The exception, and all that it wraps or groups."""
    yield error
    if (failure := failure_of(error)) and failure is not error:
        yield failure
    for each in inner_errors(error, ancestors):
        yield from chain_of(each, (*ancestors, error))


def inner_errors(error: BaseException, ancestors: Ancestors) -> list[BaseException]:
    """The members of a group, or the explicit cause; without cancellations and cycles."""
    if len(ancestors) >= MAX_DEPTH:
        return []
    inner: Sequence[BaseException | None]
    inner = error.exceptions if isinstance(error, BaseExceptionGroup) else [error.__cause__]
    seen = {id(each) for each in (*ancestors, error)}
    return [each for each in inner if each is not None and id(each) not in seen and not is_cancellation(each)]


def is_cancellation(error: BaseException) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return all(map(is_cancellation, error.exceptions))
    return isinstance(error, CANCELLATIONS)


def describe_chain(error: BaseException, ancestors: Ancestors) -> str:
    if isinstance(error, StepError):
        # The text has the message of the cause, and is the same in every run.
        return str(failure_of(error))
    text = "".join(traceback.format_exception_only(error)).strip()
    if type(error) in (PermanentError, InvalidOutput, StepMisuse):
        # The name of the class tells the requester nothing.
        text = text.partition(": ")[2] or text
    if failure := failure_of(error):
        text += f": the step {failure.step!r} has failed"
        ancestors = *ancestors, failure
    inner = "; ".join(describe_chain(each, (*ancestors, error)) for each in inner_errors(error, ancestors))
    return f"{text}: {inner}" if inner else text


def shorten(text: str, limit: int) -> str:
    if len(text) <= limit:
        return text
    gap = "\n[...]\n"
    head = limit // 4
    return text[:head] + gap + text[head + len(gap) - limit :]


def valid_unicode(text: str) -> str:
    return text.encode(errors="backslashreplace").decode()
