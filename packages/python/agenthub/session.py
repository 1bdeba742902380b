"""The session protocol of docs/reference/protocol.md.

A session reconnects automatically. It keeps its leases, and resends everything that was not acknowledged.
"""

import asyncio
import contextlib
import math
import os
import struct
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any, cast

import grpc

from agenthub.abort import Aborted
from agenthub.arguments import MAX_UINT32, checked_seconds
from agenthub.errors import refused
from agenthub.event_loops import OneWakeUp
from agenthub.futures import Answer, running_answer
from agenthub.link import Link
from agenthub.logs import log
from agenthub.outbox import Outbox
from agenthub.send_queue import Item
from agenthub.settings import Settings
from agenthub.shutdown import cancel_close_at_exit, close_at_exit
from agenthub.v1 import session_pb2, task_pb2

PERMISSION_DENIED = grpc.StatusCode.PERMISSION_DENIED.value[0]
# How often to retry an attachment that a policy has denied, in milliseconds.
DENIED_RETRY_MS = 5000

# How long `close` waits for handlers by default, in seconds.
DEFAULT_GRACE_S = 10
# How long a handler has to stop when it is aborted by `close`, in seconds.
CLOSE_ABORT_GRACE_S = 5


def start_timer(ms: float, call: Callable[..., None], *args: Any) -> threading.Timer:
    timer = threading.Timer(ms / 1000, call, args)
    # The timer must not keep the process alive.
    timer.daemon = True
    timer.start()
    return timer


def abort_late(handlers: Iterable[Aborted], grace_s: float) -> None:
    """Aborts the handlers that still run at the end of a grace period."""
    late = [aborted for aborted in handlers if not aborted.is_set()]
    if late and grace_s > 0:
        log.warning(
            "the grace period has ended, so running tasks are aborted and requeued; set it above the longest task"
            " (tasks: %s)",
            ", ".join(aborted.task_id for aborted in late),
        )
    for aborted in late:
        aborted.set()


class Session(Link):
    """The attachments, leases and unacknowledged items of a client, which outlast its connections."""

    def __init__(self, settings: Settings, durability: str | None, client: str) -> None:
        super().__init__(settings, durability)
        self._client = client
        self._closed: Answer[None] = running_answer()
        self._attachments: dict[int, session_pb2.Attach] = {}
        # For each attachment that was accepted once: why it is denied now, or ''.
        self._denied: dict[int, str] = {}
        self._closing = False
        # When the grace period of the latest `close` ends, on the monotonic clock.
        self._grace_end = 0.0
        # The held leases, each with the event that is set when it is lost.
        self._held: dict[bytes, Aborted] = {}
        self._outbox = Outbox(self._require, self._later)
        # Unary calls that `close` waits for.
        self._unfinished: set[Answer[Any]] = set()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def _open(self) -> None:
        """Starts to connect in the background."""
        self._thread.start()
        threading.Thread(target=self._send_heartbeats, daemon=True).start()
        # Otherwise a program that publishes and exits would lose its unacknowledged tasks.
        close_at_exit(self.close)

    def cancel(self, mailbox: str, task_id: str) -> Answer[str]:
        """Cancels a task or a schedule. The answer is `cancelled`, `too_late` or `not_found`."""
        call = session_pb2.CancelCall(mailbox=mailbox, task_id=task_id, reason=f"cancelled by {self._client}")
        answer: Answer[str] = running_answer()

        def answered(item: Item) -> None:
            if item.error:
                answer.set_exception(item.error)
            else:
                outcome = session_pb2.CancelOutcome.Name(cast(session_pb2.CancelAnswer, item.ack).outcome)
                answer.set_result(outcome.removeprefix("CANCEL_OUTCOME_").lower())

        self._check_process()
        with self._lock:
            self._send_reliably(Item("cancel", call.SerializeToString(), answered))
        return answer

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

    def close(self, grace_s: float | None = None) -> None:
        """Stops taking tasks, and ends the session when the handlers have finished, or after `grace_s`.

        Remaining tasks are requeued, and their handlers have five seconds to react to `job.aborted`. It is also called
        at exit. On an event loop it returns at once, because blocking would stop async handlers.

        `grace_s` defaults to 10 or, if the session is closing already, to the rest of that grace period.
        """
        if grace_s is not None:
            checked_seconds(grace_s, "grace_s")
        cancel_close_at_exit(self.close)
        if os.getpid() != self._process:
            return
        with self._lock:
            if grace_s is None:
                grace_s = self._grace_end - time.monotonic() if self._closing else DEFAULT_GRACE_S
            self._grace_end = time.monotonic() + grace_s
            self._closing = True
            self._stop_workers()
        if asyncio._get_running_loop():
            threading.Thread(target=self.close, args=[grace_s]).start()
            return
        with self._lock:
            for seconds in grace_s, CLOSE_ABORT_GRACE_S:
                self._lock.wait_for(self._is_idle, min(seconds, threading.TIMEOUT_MAX))
                abort_late(self._held.values(), grace_s)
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
        return self._terminated.is_set() or not (self._held or self._outbox or self._unfinished)

    def _finish_before_close(self, answer: Answer[Any]) -> None:
        """Makes `close` wait for a call, as it does for unacknowledged items."""

        def finished(_: object) -> None:
            with self._lock:
                self._unfinished.discard(answer)
                self._lock.notify_all()

        self._unfinished.add(answer)
        answer.add_done_callback(finished)

    def _stop_workers(self) -> None:
        """Hook that is called before the session closes. Must not block."""

    def _delivered(self, delivery: session_pb2.Delivery) -> None:
        """Hook that is called for each delivery, and must `_hold` or `_complete` its lease. Must not block."""

    def _progressed(self, progress: task_pb2.Progress) -> None:
        """Hook that is called for each progress report. Must not block."""

    def _detach(self, attachment: int) -> None:
        if self._attachments.pop(attachment, None):
            self._send_frame(detach=[session_pb2.Detach(attachment=attachment)])

    def _extend(self, lease: bytes, seconds: float) -> None:
        """Restarts the time limit of a task that has one. 0 stands for the task's own limit."""
        self._send_frame(extend=[session_pb2.Extend(lease=lease, run_ms=int(min(max(seconds * 1000, 0), MAX_UINT32)))])

    def _send_reliably(self, item: Item) -> None:
        """Sends an item, and resends it on each new connection until it is answered. Called with the lock held."""
        self._outbox.add(item)
        if self._terminated.is_set():
            self._outbox.fail_all(self._error or RuntimeError("the session has ended"))

    def _send_together(self, items: list[Item]) -> None:
        """Like `_send_reliably`, for tasks that form a batch of their own."""
        self._outbox.add_together(items)
        if self._terminated.is_set():
            self._outbox.fail_all(self._error or RuntimeError("the session has ended"))

    def _later(self, ms: int, call: Callable[[], None]) -> None:
        def locked() -> None:
            with self._lock:
                call()

        start_timer(ms, locked)

    def _hold(self, lease: bytes) -> Aborted:
        """Keeps a lease until `_settle` or `_release`. Returns the event that is set when the lease is lost."""
        aborted = self._held[lease] = Aborted()
        return aborted

    def _complete(self, lease: bytes) -> None:
        """Completes a result without holding its lease. Called with the lock held."""
        settlement = session_pb2.Settlement(lease=lease)
        settlement.completed.SetInParent()
        self._send_reliably(Item("settle", settlement.SerializeToString(), lease=lease))

    def _failure_counts(self, settlement: session_pb2.Settlement) -> bool:
        """Whether the broker gets a handler's failure or delay. Otherwise the task is requeued without using an attempt.

        That is so after an abort, and for a retryable error during shutdown, which the shutdown may have caused: at
        exit, for example, executors refuse calls.
        """
        aborted = self._held.get(settlement.lease)
        return aborted is not None and not aborted.is_set() and not (self._closing and settlement.failed.retryable)

    def _settle(self, settlement: session_pb2.Settlement) -> None:
        with self._lock:
            lease = settlement.lease
            is_outcome = settlement.HasField("completed") or settlement.released.HasField("suspension")
            is_final = is_outcome or self._failure_counts(settlement)
            if is_final:
                self._send_reliably(Item("settle", settlement.SerializeToString(), lease=lease))
            if not is_final or lease not in self._held:
                self._release(lease, settlement.cost if settlement.HasField("cost") else None)
            self._held.pop(lease, None)
            self._lock.notify_all()

    def _release(self, lease: bytes, cost: int | None = None) -> None:
        """Requeues a task without using an attempt. For an aborted lease, that frees its throttle slot and serial key.

        Sent once, and its ack is ignored: the broker also releases a lease that the session no longer lists.
        """
        with self._lock:
            self._held.pop(lease, None)
            released = session_pb2.Settlement(lease=lease, released=session_pb2.Released(), cost=cost)
            self._outgoing.put(Item("settle", released.SerializeToString()))
            self._lock.notify_all()

    def _run(self) -> None:
        try:
            self._run_connections()
        except Exception as error:
            # For example, no thread could be started for a handler. A session that has stopped reading must not keep
            # its tasks.
            log.exception("the session has ended")
            self._error = error
        with OneWakeUp(), self._lock:
            self._terminated.set()
            self._ended(self._error or RuntimeError("the session has ended"))
        if self._error:
            self._closed.set_exception(self._error)
        else:
            self._closed.set_result(None)

    def _ended(self, error: Exception) -> None:
        self._abort(list(self._held))
        self._outbox.fail_all(error)
        self._lock.notify_all()

    def _greet(self) -> None:
        self._outbox.disconnected()
        hello = session_pb2.Hello(
            session_id=self._id,
            incarnation=self._incarnation,
            client=self._client,
            in_flight=self._leases() if self._id else [],
            attachments_complete=True,
            reads_payload_refs=True,
        )
        self._send_frame(hello=hello, attach=self._attachments.values())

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
        return [*self._held, *self._outbox.leases()]

    def _handle_frame(self, frame: session_pb2.ServerFrame) -> None:
        if frame.HasField("welcome"):
            self._welcome(frame.welcome)
            if not frame.welcome.resumed:
                self._abort(list(self._held))
            self._outbox.connected(self._outgoing)
        for attached in frame.attached:
            attach = self._attachments.get(attached.attachment)
            if attach:
                self._attached(attach, attached.refusal)
        for acks in frame.publish_ack, frame.settle_ack, frame.write_ack, frame.cancel:
            for ack in acks:
                self._outbox.acknowledged(ack)
        self._abort([abort.lease for abort in frame.abort])
        # Before the deliveries, because the last report of a task may share a frame with its result.
        for progress in frame.progress:
            self._progressed(progress)
        for delivery in frame.delivery:
            if delivery.attachment in self._attachments:
                self._delivered(delivery)
            else:  # The delivery raced with the detach.
                self._release(delivery.lease)
        if frame.go_away.draining:
            # If the draining broker names no other broker, there may be none, so finish running tasks first.
            wait_s = 0 if frame.go_away.address else 0.8 * frame.go_away.deadline_ms / 1000
            self._redirect, self._drain_deadline = frame.go_away.address, time.monotonic() + wait_s
        if frame.list_in_flight:
            self._send_frame(in_flight=session_pb2.InFlight(leases=self._leases()))
        self._lock.notify_all()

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

    def _abort(self, leases: Iterable[bytes]) -> None:
        for lease in leases:
            if aborted := self._held.pop(lease, None):
                aborted.set()
