"""The session protocol of docs/protocol.md.

A session reconnects automatically. It keeps its leases, and resends everything that was not acknowledged.
"""

import asyncio
import contextlib
import itertools
import logging
import math
import os
import queue
import random
import struct
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import grpc

from agenthub.abort import Aborted
from agenthub.errors import HubError, is_proxy_error, refused, rpc_error, unsupported
from agenthub.futures import Answer, running_answer
from agenthub.logs import log
from agenthub.outbox import Unacknowledged
from agenthub.proxy_cuts import ProxyCutDetector
from agenthub.route import Route
from agenthub.settings import Settings
from agenthub.shutdown import cancel_close_at_exit, close_at_exit
from agenthub.v1 import admin_pb2_grpc, broker_pb2_grpc, registry_pb2_grpc, session_pb2, task_pb2

# Status codes that a retry can't fix.
FATAL_CODES = {
    grpc.StatusCode.INVALID_ARGUMENT,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.UNAUTHENTICATED,
    grpc.StatusCode.UNIMPLEMENTED,
}

PERMISSION_DENIED = grpc.StatusCode.PERMISSION_DENIED.value[0]
# How often to retry an attachment that a policy has denied, in milliseconds.
DENIED_RETRY_MS = 5000

# The feature level from which a broker has task events, suspension, history and the registry.
STREAMS_LEVEL = 3

# The maximum size of a frame that combines several batches.
FRAME_BYTES = 256 * 1024
# How long a handler has to stop when it is aborted by `close`, in seconds.
CLOSE_ABORT_GRACE_S = 5
# How long a unary call may take, including the wait for a connection, and the pause between its tries, in seconds.
CALL_S = 30
CALL_PAUSE_S = 0.25


def start_timer(ms: float, call: Callable[..., None], *args: Any) -> threading.Timer:
    timer = threading.Timer(ms / 1000, call, args)
    # The timer must not keep the process alive.
    timer.daemon = True
    timer.start()
    return timer


class Session:
    """Exchanges frames with the broker, over any number of consecutive connections."""

    def __init__(self, settings: Settings, client: str) -> None:
        self._settings = settings
        self._client = client
        self._process = os.getpid()
        # Shuffled, to spread clients over the brokers.
        self._addresses = itertools.cycle(random.sample(settings.addresses, len(settings.addresses)))
        self._route = Route(settings.addresses[0])
        self._channel = self._route.dial()
        # Why the last connection has ended.
        self._last_error = ""
        self._proxy_cuts = ProxyCutDetector()
        # The redirect address from a draining broker, and the deadline for disconnecting from that broker.
        self._redirect, self._drain_deadline = "", math.inf
        self._lock = threading.Condition()
        self._numbers = itertools.count(1)
        self._outgoing: queue.SimpleQueue[session_pb2.ClientFrame | None] = queue.SimpleQueue()
        self._id = ""
        self._incarnation = 0
        self._heartbeat_s = 3.0
        self._last_frame_at = time.monotonic()
        self._limits = session_pb2.Limits()
        self._level, self._version = 0, ""
        self._welcomed = False
        self._terminated = threading.Event()
        self._error: Exception | None = None
        self._closed: Answer[None] = running_answer()
        self._attachments: dict[int, session_pb2.Attach] = {}
        # For each attachment that was accepted once: why it is denied now, or ''.
        self._denied: dict[int, str] = {}
        self._closing = False
        # The held leases, each with the event that is set when it is lost.
        self._held: dict[bytes, Aborted] = {}
        # Unacknowledged batches and cancel calls, by number.
        self._batches: dict[int, Unacknowledged] = {}
        # Unary calls that `close` waits for.
        self._unfinished: set[Answer[Any]] = set()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def _open(self) -> None:
        """Starts to connect in the background."""
        self._thread.start()
        threading.Thread(target=self._send_heartbeats, daemon=True).start()
        # Otherwise a program that publishes and exits would lose its unacknowledged tasks.
        close_at_exit(self.close)

    def _wait_connected(self, timeout_s: float | None) -> None:
        """Returns when a broker has welcomed the session. Raises HubError if none does in time, or one refuses it."""
        with self._lock:
            self._lock.wait_for(lambda: self._welcomed or self._terminated.is_set(), timeout_s)
            if self._terminated.is_set():
                raise self._error or RuntimeError("the session has ended")
            if not self._welcomed:
                addresses, why = ", ".join(self._settings.addresses), self._last_error or "no answer in time"
                raise HubError(f"no broker at {addresses}: {why}", grpc.StatusCode.UNAVAILABLE)

    def _require(self, feature: str) -> None:
        """Raises HubError if a feature of level 3 is named, and the broker that has welcomed the session is older."""
        if feature and self._level < STREAMS_LEVEL:
            raise unsupported(feature, self._version)

    def _call(
        self, method: Callable[[], Callable[..., Any]], request: object, feature: str = "", retry_s: float = CALL_S
    ) -> Any:
        """Makes an idempotent unary call, also across a reconnect. `method` gives the stub's current method.

        A transient failure is retried during the first `retry_s` seconds.
        """
        self._check_process()
        started = time.monotonic()
        while True:
            self._wait_connected(started + CALL_S - time.monotonic())
            self._require(feature)
            try:
                return method()(request, metadata=self._metadata, timeout=CALL_S)
            except grpc.RpcError as error:
                failure = rpc_error(error)
            except ValueError:
                failure = HubError("the connection has ended", grpc.StatusCode.UNAVAILABLE)
            transient = failure.code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED)
            if not transient or time.monotonic() > started + retry_s:
                raise failure
            self._terminated.wait(CALL_PAUSE_S)

    def cancel(self, mailbox: str, task_id: str) -> Answer[str]:
        """Cancels a task or a schedule. The answer is `cancelled`, `too_late` or `not_found`."""
        call = session_pb2.CancelCall(mailbox=mailbox, task_id=task_id, reason=f"cancelled by {self._client}")
        return self._send_reliably(session_pb2.ClientFrame(cancel=[call]))

    def wait(self) -> None:
        """Blocks until the session is closed or Ctrl-C is pressed. Raises the error that has ended the session, if any."""
        if asyncio._get_running_loop():
            raise RuntimeError("`await hub.wait_closed()`: waiting here would block the event loop")
        with contextlib.suppress(KeyboardInterrupt):
            self._thread.join()
        self.close()
        if self._error:
            raise self._error

    async def wait_closed(self) -> None:
        """The asyncio version of `wait`. Cancelling it closes the session."""
        try:
            await self._closed
        finally:
            self.close()

    def close(self, grace_s: float = 10) -> None:
        """Stops taking tasks, and ends the session when the handlers have finished, or after `grace_s`.

        Remaining tasks are requeued, and their handlers have five seconds to react to `job.aborted`. It is also called
        at exit. On an event loop it returns at once, because blocking would stop async handlers.
        """
        cancel_close_at_exit(self.close)
        if os.getpid() != self._process:
            return
        with self._lock:
            self._closing = True
            self._stop_workers()
        if asyncio._get_running_loop():
            threading.Thread(target=self.close, args=[grace_s]).start()
            return
        with self._lock:
            for seconds in grace_s, CLOSE_ABORT_GRACE_S:
                self._lock.wait_for(self._is_idle, seconds)
                for aborted in list(self._held.values()):
                    aborted.set()
            self._terminated.set()
            self._send_frame(goodbye=True)
            self._outgoing.put(None)
        self._thread.join(5)
        self._channel.close()

    def _fail(self, error: Exception) -> None:
        """Closes the session, so that `wait` and all requests raise the error. A closing session ignores the error."""
        with self._lock:
            if self._closing or self._terminated.is_set():
                return
            self._error = error
        log.error("%s", error)
        self.close()

    def _is_idle(self) -> bool:
        return self._terminated.is_set() or not (self._held or self._batches or self._unfinished)

    def _finish_before_close(self, answer: Answer[Any]) -> None:
        """Makes `close` wait for a call, as it does for unacknowledged batches."""

        def finished(_: object) -> None:
            with self._lock:
                self._unfinished.discard(answer)
                self._lock.notify_all()

        self._unfinished.add(answer)
        answer.add_done_callback(finished)

    def _stop_workers(self) -> None:
        """Hook that is called before the session closes. Must not block."""

    def _delivered(self, delivery: session_pb2.Delivery, aborted: Aborted) -> None:
        """Hook that is called for each delivery. Must not block."""

    def _progressed(self, progress: task_pb2.Progress) -> None:
        """Hook that is called for each progress report. Must not block."""

    def _check_process(self) -> None:
        """Raises in a forked child, which has none of the threads, and where `_lock` may stay locked forever."""
        if os.getpid() != self._process:
            raise RuntimeError("this process is a fork of the one that created the Hub: create a Hub after the fork")

    def _send_frame(self, **fields: Any) -> None:
        self._outgoing.put(session_pb2.ClientFrame(**fields))

    def _detach(self, attachment: int) -> None:
        if self._attachments.pop(attachment, None):
            self._send_frame(detach=[session_pb2.Detach(attachment=attachment)])

    def _extend(self, lease: bytes, seconds: float) -> None:
        """Restarts the time limit of a task that has one. 0 stands for the task's own limit."""
        self._send_frame(extend=[session_pb2.Extend(lease=lease, run_ms=int(seconds * 1000))])

    def _send_reliably(self, frame: session_pb2.ClientFrame, feature: str = "") -> Answer[Any]:
        """Sends a batch or a cancel call, and resends it on each new connection until it is acknowledged.

        The future has the ack, or raises the refusal. For `feature`, see `_require`.
        """
        self._check_process()
        future = running_answer()
        with self._lock:
            number = next(self._numbers)
            for publish in frame.publish:
                publish.batch = number
            for settle in frame.settle:
                settle.batch = number
            for write in frame.write:
                write.batch = number
            for call in frame.cancel:
                call.call = number
            if self._terminated.is_set():
                future.set_exception(self._error or RuntimeError("the session has ended"))
            else:
                self._batches[number] = Unacknowledged(frame, future, feature)
                self._transmit(number)
        return future

    def _uses_attempt(self, lease: bytes) -> bool:
        """Whether a failure uses an attempt. Tasks that were aborted, or fail during shutdown, are requeued instead."""
        aborted = self._held.get(lease)
        return aborted is not None and not aborted.is_set() and not self._closing

    def _settle(self, settlement: session_pb2.Settlement) -> None:
        with self._lock:
            lease = settlement.lease
            is_outcome = settlement.HasField("completed") or settlement.released.HasField("suspension")
            is_final = is_outcome or self._uses_attempt(lease)
            if is_final:
                self._send_reliably(session_pb2.ClientFrame(settle=[session_pb2.Settle(settlements=[settlement])]))
            if not is_final or lease not in self._held:
                self._release(lease)
            self._held.pop(lease, None)
            self._lock.notify_all()

    def _release(self, lease: bytes) -> None:
        """Requeues a task without using an attempt. For an aborted lease, that frees its slot in the broker's throttle.

        Sent once, and its ack is ignored: the broker also releases a lease that the session no longer lists.
        """
        with self._lock:
            self._held.pop(lease, None)
            released = session_pb2.Settlement(lease=lease, released=session_pb2.Released())
            self._send_frame(settle=[session_pb2.Settle(batch=next(self._numbers), settlements=[released])])
            self._lock.notify_all()

    def _transmit(self, number: int) -> None:
        with self._lock:
            # The broker's limits are unknown until the welcome.
            if not self._welcomed or number not in self._batches:
                return
            unacknowledged = self._batches[number]
            try:
                self._require(unacknowledged.feature)
                if (size := unacknowledged.frame.ByteSize()) > (limit := self._limits.frame_bytes):
                    # The broker would end the connection, and the next one as well.
                    raise ValueError(f"a batch of {size} bytes: grpc.maxMessageBytes is {limit}")
            except (HubError, ValueError) as error:
                del self._batches[number]
                unacknowledged.answer.set_exception(error)
            else:
                self._outgoing.put(unacknowledged.next_try())

    def _run(self) -> None:
        try:
            self._run_connections()
        except Exception as error:
            # For example, no thread could be started for a handler. A session that has stopped reading must not keep
            # its tasks.
            log.exception("the session has ended")
            self._error = error
        with self._lock:
            self._terminated.set()
            self._ended(self._error or RuntimeError("the session has ended"))
        if self._error:
            self._closed.set_exception(self._error)
        else:
            self._closed.set_result(None)

    def _ended(self, error: Exception) -> None:
        self._abort(list(self._held))
        for unacknowledged in self._batches.values():
            unacknowledged.answer.set_exception(error)
        self._lock.notify_all()

    def _run_connections(self) -> None:
        pause = 0.1
        while stream := self._connect():
            try:
                for frame in stream:
                    pause, self._last_error = 0.1, ""
                    self._last_frame_at = time.monotonic()
                    with self._lock:
                        self._handle_frame(frame)
                self._proxy_cuts.disconnected("")
            except grpc.RpcError as error:
                if self._terminated.is_set():
                    return
                is_draining = self._drain_deadline < math.inf
                was_reset = self._proxy_cuts.disconnected("" if is_draining else error.details() or "")
                # Log each error once, because an outage may last for hours.
                if self._last_error != (message := f"{error.code().name}: {error.details()}"):
                    self._last_error = message
                    # After a reset, the next attempt shows whether the proxy or the broker is at fault.
                    level = logging.DEBUG if was_reset else logging.WARNING
                    log.log(level, "the connection to %s has ended: %s", self._route.address, message)
                failure = rpc_error(error)
                expired = self._welcomed and error.code() == grpc.StatusCode.UNAUTHENTICATED
                if error.code() == grpc.StatusCode.ABORTED or failure.field == "hello.session_id":
                    # Another client has taken over the session id, so begin a new session.
                    self._id = ""
                elif error.code() in FATAL_CODES and not expired and not is_proxy_error(error):
                    self._error = failure
                    return
            finally:
                # Ends the gRPC thread that waits for outgoing frames.
                self._outgoing.put(None)
            self._terminated.wait(pause * random.uniform(0.5, 1))
            pause = min(2 * pause, 5)

    def _current_credentials(self) -> tuple[str, grpc.ChannelCredentials | None]:
        while not self._terminated.is_set():
            try:
                return self._settings.token().strip(), self._settings.credentials()
            except Exception:
                if not self._incarnation:
                    raise
                # A file may be in the middle of a rotation, which must not end the session.
                log.warning("the token or the certificates can't be read now", exc_info=True)
                self._terminated.wait(1)
        return "", None

    def _connect(self) -> Iterable[session_pb2.ServerFrame] | None:
        """Opens a stream and sends the hello with the session's state. Returns None if the session has ended."""
        token, credentials = self._current_credentials()
        with self._lock:
            if self._terminated.is_set():
                return None
            self._outgoing = queue.SimpleQueue()
            self._incarnation += 1
            self._welcomed = False
            self._last_frame_at = time.monotonic()
            hello = session_pb2.Hello(
                session_id=self._id,
                incarnation=self._incarnation,
                client=self._client,
                in_flight=self._leases() if self._id else [],
                attachments_complete=True,
            )
            self._send_frame(hello=hello, attach=self._attachments.values())
            self._channel.close()
            metadata = {"authorization": token and f"Bearer {token}", "agenthub-namespace": self._settings.namespace}
            self._metadata = tuple((name, value) for name, value in metadata.items() if value)
            address = self._redirect or next(self._addresses)
            self._route = Route(address, credentials, self._settings.server_name, self._metadata)
            self._channel = self._route.dial()
            # A redirect is tried once; after that the configured addresses apply again.
            self._redirect, self._drain_deadline = "", math.inf
            self._broker = broker_pb2_grpc.BrokerStub(self._channel)
            self._admin = admin_pb2_grpc.AdminStub(self._channel)
            self._registry = registry_pb2_grpc.RegistryStub(self._channel)
            stream: Iterable[session_pb2.ServerFrame]
            stream = self._broker.Connect(self._frames(self._outgoing), metadata=self._metadata)
            return stream

    def _frames(self, out: "queue.SimpleQueue[session_pb2.ClientFrame | None]") -> Iterator[session_pb2.ClientFrame]:
        """Yields the outgoing frames of a connection. Queued batches are merged, because each gRPC message is
        expensive.
        """
        merged, size = session_pb2.ClientFrame(), 0
        while frame := out.get():
            limit = min(FRAME_BYTES, self._limits.frame_bytes) // 2
            frame_size = frame.ByteSize()
            is_mergeable = (frame.publish or frame.settle or frame.write) and frame_size < limit
            if is_mergeable:
                merged.MergeFrom(frame)
                size += frame_size
            if size and (not is_mergeable or size >= limit or out.empty()):
                self._proxy_cuts.sent(size)
                yield merged
                merged, size = session_pb2.ClientFrame(), 0
            if not is_mergeable:
                self._proxy_cuts.sent(frame_size)
                yield frame

    def _send_heartbeats(self) -> None:
        """Sends heartbeats, which renew all leases. The hash is the XOR of the first four 32-bit words of each lease."""
        while not self._terminated.wait(self._heartbeat_s):
            with self._lock:
                now = time.monotonic()
                must_leave = now > self._drain_deadline or (self._drain_deadline < math.inf and not self._held)
                if must_leave or now - self._last_frame_at > 3 * self._heartbeat_s:
                    self._channel.close()
                combined = 0
                for lease in self._held:
                    for word in struct.unpack("<4I", lease[:16]):
                        combined ^= word
                self._send_frame(heartbeat=session_pb2.Heartbeat(in_flight=len(self._held), hash=combined))

    def _leases(self) -> list[bytes]:
        """The held leases, and those whose settlement is not yet acknowledged."""
        settles = [settle for each in self._batches.values() for settle in each.frame.settle]
        return [*self._held, *(settle.settlements[0].lease for settle in settles)]

    def _handle_frame(self, frame: session_pb2.ServerFrame) -> None:
        if frame.HasField("welcome"):
            self._welcomed = True
            self._proxy_cuts.connected(frame.welcome.broker, resumed=frame.welcome.resumed)
            self._limits = frame.welcome.limits
            self._level, self._version = frame.welcome.level, frame.welcome.version
            self._heartbeat_s = frame.welcome.heartbeat_ms / 1000
            self._id = frame.welcome.session_id
            if not frame.welcome.resumed:
                self._abort(list(self._held))
            for number in list(self._batches):
                self._transmit(number)
            self._lock.notify_all()
        for attached in frame.attached:
            attach = self._attachments.get(attached.attachment)
            if attach:
                self._attached(attach, attached.refusal)
        for published in frame.publish_ack:
            self._acknowledged(published)
        for settled in frame.settle_ack:
            self._acknowledged(settled)
        for written in frame.write_ack:
            self._acknowledged(written)
        for answer in frame.cancel:
            if answer.refusal.retry_after_ms:
                start_timer(answer.refusal.retry_after_ms, self._transmit, answer.call)
            elif answer.call in self._batches:
                future = self._batches.pop(answer.call).answer
                if answer.outcome:
                    future.set_result(session_pb2.CancelOutcome.Name(answer.outcome)[len("CANCEL_OUTCOME_") :].lower())
                else:
                    future.set_exception(refused([answer.refusal]))
                self._lock.notify_all()
        self._abort([abort.lease for abort in frame.abort])
        # Before the deliveries, because the last report of a task may share a frame with its result.
        for progress in frame.progress:
            self._progressed(progress)
        for delivery in frame.delivery:
            if delivery.attachment in self._attachments:
                aborted = self._held[delivery.lease] = Aborted()
                self._delivered(delivery, aborted)
            else:  # The delivery raced with the detach.
                self._release(delivery.lease)
        if frame.go_away.draining:
            # If the draining broker names no other broker, there may be none, so finish running tasks first.
            wait_s = 0 if frame.go_away.address else 0.8 * frame.go_away.deadline_ms / 1000
            self._redirect, self._drain_deadline = frame.go_away.address, time.monotonic() + wait_s
        if frame.list_in_flight:
            self._send_frame(in_flight=session_pb2.InFlight(leases=self._leases()))

    def _attached(self, attach: session_pb2.Attach, refusal: session_pb2.Refusal) -> None:
        number, mailbox, wait_ms = attach.attachment, attach.mailbox, refusal.retry_after_ms
        if not refusal.code:
            self._denied[number] = ""
            return
        if number in self._denied and refusal.code == PERMISSION_DENIED and not mailbox.startswith("reply:"):
            # A policy has changed, and may change again.
            wait_ms = DENIED_RETRY_MS
        if self._denied.get(number) != refusal.message:
            log.error("%s was refused: %s", mailbox, refusal.message)
        if not wait_ms:
            # End the session. A worker without a mailbox, or a requester without results, must not appear healthy.
            raise refused([refusal], f"{mailbox} was refused: ")
        if number in self._denied:
            self._denied[number] = refusal.message
        start_timer(wait_ms, self._attach_again, attach, self._incarnation)

    def _attach_again(self, attach: session_pb2.Attach, incarnation: int) -> None:
        with self._lock:
            # A newer connection has already sent the attachment in its hello.
            if incarnation == self._incarnation and self._attachments.get(attach.attachment) is attach:
                self._send_frame(attach=[attach])

    def _acknowledged(self, ack: session_pb2.PublishAck | session_pb2.SettleAck | session_pb2.WriteAck) -> None:
        if not (unacknowledged := self._batches.get(ack.batch)):
            return
        if retry_ms := max((refusal.retry_after_ms for refusal in ack.refused), default=0):
            if isinstance(ack, session_pb2.PublishAck):
                unacknowledged.refused_temporarily(ack)
            start_timer(retry_ms, self._transmit, ack.batch)
            return
        del self._batches[ack.batch]
        if ack.refused:
            unacknowledged.answer.set_exception(refused(ack.refused))
        else:
            unacknowledged.answer.set_result(
                unacknowledged.accepted(ack) if isinstance(ack, session_pb2.PublishAck) else ack
            )
        self._lock.notify_all()

    def _abort(self, leases: Iterable[bytes]) -> None:
        for lease in leases:
            if aborted := self._held.pop(lease, None):
                aborted.set()
