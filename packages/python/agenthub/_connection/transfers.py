"""The calls of payload.proto. They block, and use the session's connection, whose heartbeats detect a dead broker."""

import contextlib
import hashlib
import queue
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import CancelledError
from typing import Any

import grpc

from agenthub._base.errors import HubError, RetryLater, is_proxy_error, rpc_error
from agenthub._connection.link import CALL_PAUSE_S, CALL_S, Link
from agenthub._payloads.upload import Upload
from agenthub.v1 import payload_pb2, task_pb2

# The least delay before a handler runs again because the broker had no room for its upload, in seconds.
MIN_REQUEUE_S = 5
TRANSIENT_CODES = {
    grpc.StatusCode.UNAVAILABLE,
    # The session has replaced its connection.
    grpc.StatusCode.CANCELLED,
    # The broker has ended an idle transfer.
    grpc.StatusCode.DEADLINE_EXCEEDED,
    # The token has expired. The session gets a new one, or ends.
    grpc.StatusCode.UNAUTHENTICATED,
}


class Interrupted(Exception):
    """A call has failed, and another one may succeed."""

    def __init__(self, error: HubError, retry_after_s: float = 0) -> None:
        self.error = error
        self.retry_after_s = retry_after_s


class NotStarted(Interrupted):
    """There was no connection for a call, so the call has read nothing."""


class Transfer:
    """The consecutive calls of one upload or download. It raises CancelledError once `is_cancelled()` is true."""

    def __init__(self, link: Link, is_cancelled: Callable[[], bool]) -> None:
        link.check_process()
        self._link = link
        self._is_cancelled = is_cancelled
        self._failing_since: float | None = None

    def upload(
        self, upload: Upload, mailbox: str, *, is_result: bool = False, parent_mailbox: str = ""
    ) -> task_pb2.PayloadRef:
        """Stores a payload. Raises HubError, or what the source has raised."""
        self._link.wait_connected(CALL_S)
        if not self._link.limits.payload_bytes:
            message = "the broker accepts no uploads: raise limits.payloadBytes"
            raise HubError(message, grpc.StatusCode.FAILED_PRECONDITION)
        source = upload.reader()
        header = payload_pb2.UploadPayloadRequest(
            mailbox=mailbox, is_result=is_result, parent_mailbox=parent_mailbox, size=source.size
        )
        while True:
            try:
                with contextlib.closing(source.chunks()) as chunks:
                    return self._send(header, chunks)
            except Interrupted as interrupted:
                if not source.can_repeat and not isinstance(interrupted, NotStarted):
                    interrupted.error.add_note("the upload is not retried, because its source can't be read again")
                    if interrupted.error.code == grpc.StatusCode.RESOURCE_EXHAUSTED and (is_result or parent_mailbox):
                        # An accepted task can't end without this upload, so a lack of room must not use its attempts.
                        raise interrupted.error from RetryLater(max(interrupted.retry_after_s, MIN_REQUEUE_S))
                    raise interrupted.error from None
                self._back_off(interrupted)

    def download(self, ref: task_pb2.PayloadRef) -> Generator[bytes, None, None]:
        """The chunks of a payload. The last one is withheld unless the checksum is right."""
        hashed, offset = hashlib.sha256(), 0
        while offset < ref.size:
            try:
                with contextlib.closing(self._receive(ref, offset)) as chunks:
                    for chunk in chunks:
                        hashed.update(chunk)
                        offset += len(chunk)
                        if offset >= ref.size:
                            verify(ref, offset, hashed.digest())
                        self._failing_since = None
                        yield chunk
            except Interrupted as interrupted:
                self._back_off(interrupted)
            else:
                break
        verify(ref, offset, hashed.digest())

    def _send(self, header: payload_pb2.UploadPayloadRequest, chunks: Iterable[bytes]) -> task_pb2.PayloadRef:
        # The source is read here and not in gRPC's thread, which would swallow its errors and outlive the call.
        requests: queue.SimpleQueue[payload_pb2.UploadPayloadRequest | None] = queue.SimpleQueue()
        room = threading.Semaphore(0)

        def take() -> payload_pb2.UploadPayloadRequest | None:
            room.release()
            return requests.get()

        try:
            with self._start(lambda: self._link.payloads.UploadPayload.future, iter(take, None)) as call:
                route = self._link.route
                call.add_done_callback(lambda _: room.release())
                requests.put(header)
                hashed, size = hashlib.sha256(), 0
                for chunk in chunks:
                    while not room.acquire(timeout=CALL_PAUSE_S):
                        self._check_cancelled()
                    self._check_cancelled()
                    hashed.update(chunk)
                    size += len(chunk)
                    if call.done():
                        break
                    requests.put(payload_pb2.UploadPayloadRequest(chunk=chunk))
                requests.put(None)
                if error := call.exception():
                    self._link.call_failed(route, error.code())
                    raise failure_of(error)
                ref: task_pb2.PayloadRef = call.result().ref
        finally:
            # After the call was cancelled, because the end of the requests would make the broker store a partial payload.
            requests.put(None)
        verify(ref, size, hashed.digest())
        self._check_cancelled()
        return ref

    def _receive(self, ref: task_pb2.PayloadRef, offset: int) -> Generator[bytes, None, None]:
        request = payload_pb2.DownloadPayloadRequest(ref=ref, offset=offset)
        try:
            with self._start(lambda: self._link.payloads.DownloadPayload, request) as call:
                for response in call:
                    self._check_cancelled()
                    yield response.chunk
        except grpc.RpcError as error:
            raise failure_of(error) from None

    @contextlib.contextmanager
    def _start(self, method: Callable[[], Callable[..., Any]], request: object) -> Iterator[Any]:
        """Starts a call, and cancels it at the end of the block."""
        self._check_cancelled()
        with contextlib.ExitStack() as stack:
            try:
                call = stack.enter_context(self._link.calling(method, CALL_PAUSE_S))(request)
            except HubError as error:
                if self._link.terminated.is_set():
                    raise
                raise NotStarted(error) from None
            except ValueError:
                raise NotStarted(HubError("the connection has ended", grpc.StatusCode.UNAVAILABLE)) from None
            stack.callback(call.cancel)
            yield call

    def _back_off(self, interrupted: Interrupted) -> None:
        if interrupted.error.code == grpc.StatusCode.RESOURCE_EXHAUSTED:
            # Like a publish, a transfer waits for room without a time limit.
            self._failing_since = None
        self._failing_since = self._failing_since or time.monotonic()
        if time.monotonic() > self._failing_since + CALL_S:
            raise interrupted.error from None
        self._link.terminated.wait(max(CALL_PAUSE_S, interrupted.retry_after_s))

    def _check_cancelled(self) -> None:
        if self._is_cancelled():
            raise CancelledError("the transfer of the payload was cancelled")


def failure_of(error: grpc.RpcError) -> HubError | Interrupted:
    failure = rpc_error(error)
    trailers: Iterable[Any] = error.trailing_metadata() or ()
    delay_s = int(dict(trailers).get("agenthub-retry-after-ms", 0)) / 1000
    was_cut = is_proxy_error(error) or "RST_STREAM" in str(failure) or "Stream removed" in str(failure)
    return Interrupted(failure, delay_s) if failure.code in TRANSIENT_CODES or delay_s or was_cut else failure


def verify(ref: task_pb2.PayloadRef, size: int, sha256: bytes) -> None:
    if size != ref.size:
        raise HubError(f"the payload is damaged: {size} bytes instead of {ref.size}", grpc.StatusCode.DATA_LOSS)
    if sha256 != ref.sha256:
        raise HubError("the payload is damaged: its SHA-256 checksum does not match", grpc.StatusCode.DATA_LOSS)
