"""Turns what a handler has returned or raised into the settlement of its task."""

import asyncio
import contextlib
import logging
import threading
from collections.abc import Callable
from concurrent.futures import CancelledError
from functools import partial

import grpc

from agenthub._base.abort import Aborted
from agenthub._base.errors import UPLOAD_HINT, HubError, PermanentError
from agenthub._base.exits import EXITS, original_of
from agenthub._base.logs import log
from agenthub._connection.link import Link
from agenthub._connection.session import Session
from agenthub._connection.transfers import Transfer
from agenthub._payloads.upload import Upload
from agenthub._requests.large_results import AUTO_UPLOAD_HEADER
from agenthub._steps.failure_table import NOT_RETRIED
from agenthub._steps.outages import COMPENSATED
from agenthub._tasks.failures import (
    classify,
    describe,
    is_cancellation,
    is_suspension,
    public_error_of,
    stack_of,
    unreadable_of,
)
from agenthub._tasks.tracing import Span
from agenthub._workers.forwarding import headers_of, needs_upload, result_of, upload_of
from agenthub._workers.running_job import RunningJob
from agenthub._workers.steps.run import RESTART
from agenthub.v1 import session_pb2

HandlerTask = asyncio.Task[object]

# The largest result that the broker keeps, and the room for what surrounds its payload.
KEPT_BYTES = 3 * 1024 * 1024
RESULT_OVERHEAD_BYTES = 4096


class NeedsThread(Exception):
    """The result must be uploaded, which would block the event loop."""


def settlement_of(
    session: Session,
    mailbox: str,
    delivery: session_pb2.Delivery,
    job: RunningJob,
    span: Span,
    outcome: Callable[[], object],
    ended: HandlerTask | None,
) -> session_pb2.Settlement:
    """The settlement for what `outcome` returns or raises. On an event loop, `ended` has run the handler."""
    settlement = session_pb2.Settlement(lease=delivery.lease)
    try:
        value = with_stored_output(outcome, job)
        if (suspension := job.suspension) is not None:
            if job.signal.is_set():
                raise CancelledError("the task was aborted")
            settlement.released.SetInParent()
            if suspension is not RESTART:
                settlement.released.suspension.CopyFrom(suspension)
            else:
                settlement.released.MergeFrom(job.release)
        elif upload := upload_of(value):
            headers = span.headers() | headers_of(value)
            settlement.completed.CopyFrom(upload_result(session.link, mailbox, upload, job.signal, headers))
        else:
            payload, content_type, headers = result_of(value)
            headers |= span.headers()
            if not needs_auto_upload(session.link, delivery, payload):
                fill_result(settlement.completed, payload, content_type, headers, session.link.limits.task_bytes)
            elif ended:
                raise NeedsThread
            else:
                upload, headers = Upload(payload, content_type), headers | {AUTO_UPLOAD_HEADER: "1"}
                settlement.completed.CopyFrom(upload_result(session.link, mailbox, upload, job.signal, headers))
    except NeedsThread:
        raise
    except BaseException as error:  # Also after the handler's `sys.exit()`, the task must be settled.
        span.end(error)
        if ended and is_interrupt(error, ended):
            raise
        return failure_settlement(session, delivery, job, error)
    span.end()
    return settlement


def needs_auto_upload(link: Link, delivery: session_pb2.Delivery, payload: bytes) -> bool:
    """Whether a kept result, or that of a sub-task, must be uploaded, and can be."""
    if len(payload) < RESULT_OVERHEAD_BYTES:
        return False
    task = delivery.task
    # With `no_reply`, the reader is no SDK that would download the result.
    if not task.HasField("parent") and (task.no_reply or not task.keep_result):
        return False
    return min(link.limits.task_bytes, KEPT_BYTES) - RESULT_OVERHEAD_BYTES < len(payload) <= link.limits.payload_bytes


def has_returned_upload(ended: HandlerTask) -> bool:
    return not ended.cancelled() and ended.exception() is None and needs_upload(ended.result())


def with_stored_output(outcome: Callable[[], object], job: RunningJob) -> object:
    """Returns when the handler has returned or suspended its task, and its steps, output and sub-tasks are stored.

    Missing output overrides any other outcome.
    """
    try:
        value = outcome()
    except BaseException as error:
        # A parent may take the `Suspended` that `gather(return_exceptions=True)` returns for a result, and fail on that.
        is_caused = job.is_suspended_parent or (job.is_unwinding and is_cancellation(error))
        if job.suspension is None or not (is_suspension(error) or is_caused):
            job.finish(error)
            if job.is_held:
                return None
            raise
        value = None
    job.finish(None)
    return value


def fill_result(
    completed: session_pb2.Completed, payload: bytes, content_type: str, headers: dict[str, str], limit: int
) -> None:
    size = len(payload) + len(content_type) + sum(len(name) + len(text) for name, text in headers.items())
    if size > limit:
        raise PermanentError(f"a result of {size} bytes: limits.taskBytes is {limit}; {UPLOAD_HINT}")
    completed.SetInParent()
    completed.payload, completed.content_type = payload, content_type
    if headers:
        completed.headers.update(headers)


def upload_result(
    link: Link, mailbox: str, upload: Upload, aborted: Aborted, headers: dict[str, str]
) -> session_pb2.Completed:
    try:
        ref = Transfer(link, aborted.is_set).upload(upload, mailbox, is_result=True)
    except HubError as error:
        if error.limit == "limits.payloadBytes" or error.code == grpc.StatusCode.FAILED_PRECONDITION:
            raise PermanentError(str(error)) from None
        raise
    return session_pb2.Completed(payload_ref=ref, content_type=upload.content_type, headers=headers)


def failure_settlement(
    session: Session, delivery: session_pb2.Delivery, job: RunningJob, error: BaseException
) -> session_pb2.Settlement:
    settlement = session_pb2.Settlement(lease=delivery.lease)
    if delivery.task.cost and job.was_refused(error):
        settlement.cost = 0
    classified = classify(error, unreadable_of((job.task, job.state, *job.inputs)))
    if not classified.retry_later_ms:
        settlement.failed.error, settlement.failed.stack = describe(error), stack_of(error)
        settlement.failed.retryable = not classified.permanent
        settlement.failed.public_error = public_error_of(error) if classified.permanent else ""
        if outage := job.outage:
            if outage.is_final:
                settlement.failed.retryable, settlement.failed.error = False, f"{COMPENSATED}: {describe(error)}"
            elif not classified.permanent:
                settlement.failed.outage, settlement.failed.retry_after_ms = True, outage.retry_after_ms
        if job.is_compensated and settlement.failed.retryable:
            settlement.failed.retryable = settlement.failed.outage = False
            settlement.failed.error = f"{NOT_RETRIED}: {describe(error)}"
        if session.failure_counts(settlement):
            job.bind(log_failure)(job, settlement.failed, error)
    elif delivery.HasField("task"):
        settlement.released.after_ms = classified.retry_later_ms
        settlement.released.hold_mailbox = classified.hold_mailbox
    else:  # A result is failed instead of released, because its backoff grows with the attempts.
        settlement.failed.retryable, settlement.failed.retry_after_ms = True, classified.retry_later_ms
    return settlement


def log_failure(job: RunningJob, failed: session_pb2.Failed, error: BaseException) -> None:
    """Only the broker's ack tells whether a retryable failure has used the last attempt."""
    names = job.signal.task_id, job.mailbox
    if not failed.retryable:
        log.error("task %s for %s has failed permanently", *names, exc_info=error)
        return
    warn = partial(job.limited_log.log, logging.WARNING)
    if failed.outage:
        warn("task %s for %s has met an outage: %s", *names, describe(error))
    else:
        warn("task %s for %s has failed in attempt %d", *names, job.attempt, exc_info=error)
    report = job.bind(lambda: log.error("task %s for %s has failed in its last attempt", *names, exc_info=error))
    job.on_exhausted = partial(report_in_thread, report)


def report_in_thread(report: Callable[[], None]) -> None:
    """A logging handler that sends mail must not block the session. The process waits for the thread before it exits."""
    if threading.main_thread().is_alive():
        with contextlib.suppress(RuntimeError):  # No thread can be started.
            threading.Thread(target=report, daemon=False).start()
            return
    report()


def is_interrupt(error: BaseException, ended: HandlerTask) -> bool:
    """Whether the error ends the program and is not the handler's: a signal handler has raised it on the loop."""
    raised = None if ended.cancelled() else ended.exception()
    return isinstance(error, EXITS) and (raised is None or error is not original_of(raised))
