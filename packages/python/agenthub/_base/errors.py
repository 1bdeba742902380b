"""The exceptions that the SDK raises, and those that a handler raises to control retries."""

from collections.abc import Iterable
from typing import Any
from urllib.parse import unquote

import grpc

from agenthub._base.arguments import checked_seconds
from agenthub.v1 import session_pb2

UPLOAD_HINT = "wrap a large payload in `Upload`"

CODES: dict[int, grpc.StatusCode] = {code.value[0]: code for code in grpc.StatusCode}


class PermanentError(Exception):
    """Raised by a handler if a retry can't succeed. The task is dead-lettered at once.

    End users get the message, so attach other exceptions with `raise ... from`. Only agents get such a cause.
    """


class InvalidResultError(PermanentError):
    """A result does not match the output type of the caller's `Contract`. A retry would get the same result."""


class LargePayloadError(PermanentError):
    """An uploaded payload was accessed as if it were in memory. Read it with `open()`."""


class StepMisuse(PermanentError):
    """A step or a wait can't work as it was called. Unlike an exception of a step's function, it is never recorded."""


class RetryLater(Exception):
    """Raised by a handler to requeue its task for `seconds` without using an attempt, as after a rate limit.

    0, which a missing header may become, means one second. Otherwise the task would be redelivered in a tight loop.
    With `hold_mailbox`, no other task of the mailbox starts during that time either, on any worker.
    """

    def __init__(self, seconds: float, reason: str = "busy", *, hold_mailbox: bool = False) -> None:
        # Unpickling recreates the exception from these arguments, and then restores its attributes.
        super().__init__(seconds, reason)
        self.hold_mailbox = hold_mailbox
        checked_seconds(seconds, "the delay of RetryLater")
        self.ms = max(1, int(min(seconds if seconds > 0 else 1, 1e6) * 1000))


class InvalidOutput(Exception):
    """The result of a typed handler does not match its output model. The task is retried."""


class Suspended(BaseException):
    """Ends a handler whose task waits. As with `asyncio.CancelledError`, `except Exception` lets it pass."""


class HubError(RuntimeError):
    """A refusal by the broker, or a connection failure."""

    def __init__(self, message: str, code: grpc.StatusCode, field: str = "", limit: str = "") -> None:
        # Pass all arguments, because unpickling recreates the exception from them.
        super().__init__(message, code, field, limit)
        self.code = code
        """Such as PERMISSION_DENIED, INVALID_ARGUMENT, RESOURCE_EXHAUSTED, or ALREADY_EXISTS for a taken id or key."""
        self.field = field
        """The invalid field, such as task.id, or ''."""
        self.limit = limit
        """The exceeded limit, such as limits.taskBytes, or ''."""

    def __str__(self) -> str:
        return str(self.args[0])


def refused(refusals: Iterable[session_pb2.Refusal], what: str = "") -> HubError:
    first, *others = refusals
    message = "; ".join(each.message for each in (first, *others))
    if first.limit == "limits.taskBytes":
        message += f"; {UPLOAD_HINT}"
    return HubError(what + message, CODES[first.code], first.field, first.limit)


def is_unknown_subtask(error: BaseException | None) -> bool:
    """Whether the broker has refused a sub-task of a changed handler, whose task is then held."""
    return isinstance(error, HubError) and error.field == "task.parent.only_if_exists"


def is_proxy_error(error: grpc.RpcError) -> bool:
    """A proxy without a backend may answer with HTTP 404, which is not a refusal by a broker."""
    return "http2 header" in (error.details() or "")


def rpc_error(error: grpc.RpcError) -> HubError:
    """The status of a failed call, with the details from its trailers."""
    trailers: Iterable[Any] = error.trailing_metadata() or ()
    details = {key: unquote(str(value)) for key, value in trailers}
    field, limit = details.get("agenthub-field", ""), details.get("agenthub-limit", "")
    return HubError(error.details() or "", error.code(), field, limit)


def late_call(call: str, task_id: str, function: str = "the handler") -> str:
    """The message for a call of the job whose handler, or step's function, has ended."""
    return f"{call} is called after {function} of task {task_id} has ended: wait there for the code that makes the call"
