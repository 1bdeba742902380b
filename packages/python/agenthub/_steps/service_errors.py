"""Recognizes the errors of HTTP clients, databases, model providers and frameworks, without importing them. Pure."""

import contextlib
import re
from dataclasses import dataclass
from email.utils import mktime_tz, parsedate_tz
from typing import Any, Literal

from agenthub._steps import time_limits
from agenthub._tasks.failures import Ancestors, inner_errors
from agenthub._tasks.step_errors import StepError

HOPELESS_STATUSES = 400, 404, 413, 422
# A timeout, the failure of a model at AWS, and a closed connection: the service may have worked on the request.
INTERRUPTED_STATUSES = 408, 424, 499
OVERLOADED_STATUSES = 503, 529

# These match the name of a class, or of one of its bases.
OUTAGE_CLASS = re.compile(
    r"(Connection|Connect|Network|RemoteProtocol|ChunkedEncoding|ClientPayload|IncompleteRead|IncompleteStream|SSLEOF"
    r"|Timeout|RateLimit|ModelUnavailable|Overloaded|Server)Error$|Timeout(Exception)?$|^(IncompleteRead|gaierror)$"
    r"|^(ConnectionClosed|ResponseStreaming)Error$"
)
HOPELESS_CLASS = re.compile(r"^(ContextOverflow|Model(ContextWindowExceeded|InvalidRequest|NotFound))Error$")
# Clients report these mistakes in a key, a URL or a certificate as connection errors.
MISTAKE_CLASS = re.compile(r"^(LocalProtocolError|UnsupportedProtocol|InvalidURL|SSLCertVerificationError)$")
# PostgreSQL has lost the connection, has too many, shuts down or starts. A bad query can cause 08P01.
OUTAGE_SQLSTATE = re.compile(r"0800[036]|53300|57P0[1235]")

SPENT_QUOTA = re.compile(
    r"insufficient_quota|billing_hard_limit|spend_limit|quotaId\W+\w*PerDay|quotaValue\W+0\b|Too many tokens per day"
)
# OpenAI's 429 for a request that alone exceeds a rate limit has the code of any other 429.
OVERSIZED = "Request too large for"
# AWS sends some of these with the status 400 or 424. Inside a stream, their first letter is in lower case.
AWS_OUTAGE_CODE = re.compile(
    r"(Throttling|TooManyRequests|ProvisionedThroughputExceeded|ServiceQuotaExceeded|ServiceUnavailable|InternalServer"
    r"|Model(NotReady|Timeout|StreamError))(Exception)?",
    re.IGNORECASE,
)
# An error inside a stream has no status, and some frameworks keep its code only in their message.
CODE = r"(?:^|\b(?:code|type|status)['\"]?[=:] ?['\"]?)"
OUTAGE_CODE = re.compile(
    CODE + r"((internal_)?server_error|api_error|overloaded(_error)?|server_is_overloaded|service_unavailable(_error)?"
    r"|rate_limit_(error|exceeded)|timeout_error|UNAVAILABLE|RESOURCE_EXHAUSTED)\b"
)
HOPELESS_CODE = re.compile(CODE + r"(context_length_exceeded|invalid_prompt|request_too_large)\b")
RETRY_DELAY = re.compile(r"retryDelay\W+(\d+(?:\.\d+)?)s")
NUMBER = re.compile(r"\d+(\.\d+)?")


@dataclass(frozen=True)
class Diagnosis:
    """After an `outage`, the same request may succeed later. A `hopeless` request would be refused again."""

    kind: Literal["outage", "hopeless", "other"]
    retry_after_ms: int = 0
    """The delay that the service has asked for."""


HOPELESS, OTHER = Diagnosis("hopeless"), Diagnosis("other")


def diagnose(error: BaseException, now_s: float) -> Diagnosis:
    """The outermost HTTP status decides, or else the innermost known error. `now_s` is the Unix time."""
    with contextlib.suppress(Exception):  # A faulty `__str__` must not hide the error.
        return diagnosis_of(error, now_s, ()) or OTHER
    return OTHER


def is_refusal(error: BaseException, ancestors: Ancestors = ()) -> bool:
    """Whether a service has refused the request without working on it.

    The outermost HTTP status decides, and all members of a group must be refusals.
    """
    if any(each.__name__ == "PayloadEncodingError" for each in type(error).__mro__):
        # aiohttp's parser gives a cut response the code 400.
        return False
    if status := status_of(error):
        return status in OVERLOADED_STATUSES if status >= 500 else status not in INTERRUPTED_STATUSES
    inner = inner_errors(error, ancestors)
    return bool(inner) and all(is_refusal(each, (*ancestors, error)) for each in inner)


def has_outage_class(error: BaseException) -> bool:
    """Like `diagnose`, but only for this error, and without reading its text."""
    classes = () if status_of(error) else type(error).__mro__
    return has_outage_status(error) or any(OUTAGE_CLASS.search(each.__name__) for each in classes)


def has_outage_status(error: BaseException) -> bool:
    status = status_of(error)
    # A framework may wrap the error of botocore, and copy only its status.
    codes = (str(member(each, "response", "Error", "Code")) for each in (error, error.__cause__))
    return status in (408, 429) or (status >= 500 and status != 501) or any(map(AWS_OUTAGE_CODE.fullmatch, codes))


def diagnosis_of(error: BaseException, now_s: float, ancestors: Ancestors) -> Diagnosis | None:
    status, classes = status_of(error), [each.__name__ for each in type(error).__mro__]
    if any(map(MISTAKE_CLASS.search, classes)):
        return OTHER
    if "ConnectionError" in classes and classes[0] in ("AuthenticationError", "AuthorizationError"):
        # The client of Redis reports a wrong password as a connection error.
        return OTHER
    if "PayloadEncodingError" in classes:
        # aiohttp's parser gives a cut response the code 400.
        return Diagnosis("outage")
    # A StepError has the status of its cause, but not the headers.
    if not status or type(error) is StepError:
        # urllib has the cause in `reason`.
        reason = member(error, "reason")
        causes = [reason] if isinstance(reason, OSError) else inner_errors(error, ancestors)
        if any(inner := [diagnosis_of(each, now_s, (*ancestors, error)) for each in causes]):
            return combined(inner)
    text = text_of(error)
    if status in (0, 429) and (SPENT_QUOTA.search(text) or "ModelQuotaExceededError" in classes):
        return OTHER
    if status in (0, 429) and OVERSIZED in text:
        return HOPELESS
    outage = Diagnosis("outage", round(min(max(requested_ms(error, text, now_s), 0), time_limits.MAX_RETRY_AFTER_MS)))
    if has_outage_status(error):
        return outage
    if status:
        return HOPELESS if status in HOPELESS_STATUSES else OTHER
    if "CERTIFICATE_VERIFY_FAILED" in text:
        return OTHER
    if OUTAGE_CODE.search(text) or any(map(OUTAGE_CLASS.search, classes)) or is_database_outage(error, classes):
        return outage
    return HOPELESS if HOPELESS_CODE.search(text) or any(map(HOPELESS_CLASS.search, classes)) else None


def is_database_outage(error: BaseException, classes: list[str]) -> bool:
    """An `OperationalError` alone is not enough, because drivers also raise it for a wrong password."""
    return (
        any(OUTAGE_SQLSTATE.fullmatch(str(member(error, name))) for name in ("sqlstate", "pgcode"))
        # SQLAlchemy
        or member(error, "connection_invalidated") is True
        # PyMongo
        or "ConnectionFailure" in classes
    )


def combined(members: list[Diagnosis | None]) -> Diagnosis:
    """The members of a group are alternatives, such as fallback models, so one that may recover is enough."""
    if delays := [each.retry_after_ms for each in members if each and each.kind == "outage"]:
        return Diagnosis("outage", max(delays))
    return HOPELESS if all(each == HOPELESS for each in members) else OTHER


def status_of(error: BaseException) -> int:
    """0 without the status of an HTTP error."""
    responses = member(error, "response"), member(error, "response", "ResponseMetadata")
    for owner in error, *responses, *(each for each in error.args if isinstance(each, dict)):
        for name in "status_code", "status", "code", "HTTPStatusCode":
            value = member(owner, name)
            if isinstance(value, int | str) and re.fullmatch(r"[45]\d\d", str(value)):
                return int(value)
    return 0


def text_of(error: BaseException) -> str:
    parts = (f"{name}={member(error, name)}" for name in ("code", "type", "body", "details"))
    # Unlike `text`, this attribute of httpx and requests never reads from the connection.
    return " ".join((str(error), *parts, str(member(error, "response", "_content"))))


def requested_ms(error: BaseException, text: str, now_s: float) -> float:
    found = member(error, "headers") or member(error, "response", "headers")
    found = found or member(error, "response", "ResponseMetadata", "HTTPHeaders")
    headers = {str(name).lower(): str(value) for name, value in found.items()} if hasattr(found, "items") else {}
    if NUMBER.fullmatch(after := headers.get("retry-after-ms", "")):
        return float(after)
    if NUMBER.fullmatch(after := headers.get("retry-after", str(member(error, "retry_after")))):
        return float(after) * 1000
    with contextlib.suppress(OverflowError, ValueError):
        if date := parsedate_tz(after):
            # The local clock may differ from the server's.
            sent = parsedate_tz(headers.get("date", ""))
            return (mktime_tz(date) - (mktime_tz(sent) if sent else now_s)) * 1000
    return float(delay[1]) * 1000 if (delay := RETRY_DELAY.search(text)) else 0


def member(owner: object, *path: str) -> Any:
    with contextlib.suppress(Exception):
        for name in path:
            owner = owner.get(name) if isinstance(owner, dict) else getattr(owner, name)
        return owner
    return None
