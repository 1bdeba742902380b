"""The exceptions that the SDK raises, and those with which a handler decides what becomes of its task."""

from collections.abc import Iterable
from urllib.parse import unquote

import grpc

from agenthub.messages import Message
from agenthub.v1 import session_pb2

CODES: dict[int, grpc.StatusCode] = {code.value[0]: code for code in grpc.StatusCode}


class PermanentError(Exception):
    """Raised by a handler: the task will never succeed. Any other exception is another attempt later."""


class RetryLater(Exception):
    """Raised by a handler: the model or site is busy. The task comes again in so many seconds, and loses no attempt.

    0, as of a missing header, stands for a second: else it would come at once, again and again.
    """

    def __init__(self, seconds: float, reason: str = "busy") -> None:
        # All arguments, as an exception from another process is made of them again.
        super().__init__(seconds, reason)
        self.ms = max(1, int(min(seconds if seconds > 0 else 1, 1e6) * 1000))


class TaskFailedError(Exception):
    """What was asked for has failed, expired or been cancelled: `result` says more."""

    def __init__(self, result: Message) -> None:
        super().__init__(result)
        self.result = result

    def __str__(self) -> str:
        return self.result.error


class HubError(RuntimeError):
    """Why the broker has refused something. The text says what to do about it."""

    def __init__(self, message: str, code: grpc.StatusCode, field: str = "", limit: str = "") -> None:
        # All arguments, as an exception from another process is made of them again.
        super().__init__(message, code, field, limit)
        self.code = code
        """Such as PERMISSION_DENIED, INVALID_ARGUMENT or RESOURCE_EXHAUSTED."""
        self.field = field
        """What is wrong, such as task.id, if it is a field."""
        self.limit = limit
        """The one that was reached, such as limits.taskBytes, if it is one."""

    def __str__(self) -> str:
        return str(self.args[0])


def refused(refusals: Iterable[session_pb2.Refusal], what: str = "") -> HubError:
    first, *others = refusals
    message = "; ".join(each.message for each in (first, *others))
    return HubError(what + message, CODES[first.code], first.field, first.limit)


def rpc_error(error: grpc.RpcError) -> HubError:
    """The status of a failed call, with the details from its trailers."""
    details = {each.key: unquote(str(each.value)) for each in error.trailing_metadata() or ()}
    field, limit = details.get("agenthub-field", ""), details.get("agenthub-limit", "")
    return HubError(error.details() or "", error.code(), field, limit)
