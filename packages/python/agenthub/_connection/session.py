"""The session protocol of docs/reference/protocol.md.

A session reconnects automatically. It keeps its leases, and resends everything that was not acknowledged.
"""

import struct
import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, cast
from weakref import WeakKeyDictionary

import grpc

from agenthub._base.abort import Aborted
from agenthub._base.arguments import MAX_UINT32
from agenthub._base.enums import CancelOutcome, enum_name
from agenthub._base.errors import refused
from agenthub._base.event_loops import OneWakeUp, running_loop
from agenthub._base.futures import HubFuture, running_future
from agenthub._base.grace_period import GracePeriod
from agenthub._base.logs import log
from agenthub._base.threads import start_timer
from agenthub._connection.link import GOODBYE_S, Link
from agenthub._connection.outbox import Outbox
from agenthub._connection.own_requester import OwnRequester
from agenthub._connection.pacer import Pacer
from agenthub._connection.send_queue import Item
from agenthub._connection.settings import Settings
from agenthub._connection.shutdown import is_interrupted
from agenthub.v1 import session_pb2, task_pb2

PERMISSION_DENIED = grpc.StatusCode.PERMISSION_DENIED.value[0]
# How often to retry an attachment that a policy has denied, in milliseconds.
DENIED_RETRY_MS = 5000
# The longest delay of `soon`, in milliseconds.
SOON_MS = 900
# The highest version of journals that workers can continue.
MAX_REPLAY_VERSION = 3
# The only task type that a paused attachment accepts. No task has it.
PAUSED_TYPE = "agenthub.paused"

# How long `close` waits for handlers by default, in seconds.
DEFAULT_GRACE_S = 10
# How long a handler has to stop when it is aborted by `close`, in seconds.
CLOSE_ABORT_GRACE_S = 5
# Replaces `GOODBYE_S` if the broker may still lack a settlement, a task or a release.
LAST_DELIVERY_S = 5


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


@dataclass(frozen=True, slots=True)
class Hooks:
    """What a session tells its workers and requests. Each hook is called with the lock held, and must not block."""

    connecting: Callable[[], None]
    delivered: Callable[[session_pb2.Delivery], None]
    """Must `hold` or `complete` the lease of the delivery."""
    progressed: Callable[[task_pb2.Progress], None]
    detached: Callable[[int], None]
    closing: Callable[[], None]
    ended: Callable[[Exception], None]
    failed: Callable[[], None]
    """Must close the session. Unlike the other hooks, it is called without the lock, and may block."""


class Session:
    """The attachments, leases and unacknowledged items of a client, which outlast its connections."""

    def __init__(self, settings: Settings, durability: str | None, client: str, *, has_generated_name: bool) -> None:
        self.link = Link(settings, durability, self._greet, self._handle_frame)
        self.lock = self.link.lock
        self.pacer = Pacer(self.lock)
        self._client = client
        self.generated_name = client if has_generated_name else None
        self._own_requester = OwnRequester(client if has_generated_name and settings.has_credentials else "")
        self.closed: HubFuture[None] = running_future()
        self.attachments: dict[int, session_pb2.Attach] = {}
        # By the number of a paused attachment: what the broker has in its place.
        self._stand_ins: dict[int, session_pb2.Attach] = {}
        # For each attachment that was accepted once: why it is denied now, or ''.
        self._denied: dict[int, str] = {}
        # The attachments whose mailboxes have no throttle, according to the current connection.
        self._unthrottled: set[int] = set()
        self.served: set[str] = set()
        """The mailboxes that this session has ever attached to."""
        self.closing = False
        self.grace = GracePeriod()
        # When the grace period of the latest `close` ends, on the monotonic clock.
        self._grace_end = 0.0
        # The held leases, each with the event that is set when it is lost.
        self.held: dict[bytes, Aborted] = {}
        # When the last extension of a lease ends, on the monotonic clock. None if it has restarted the task's own limit.
        self._extended_until: WeakKeyDictionary[Aborted, float | None] = WeakKeyDictionary()
        self._outbox = Outbox(self.later)
        self._last_release: Item | None = None
        # Unary calls that `close` waits for.
        self._unfinished: set[HubFuture[Any]] = set()
        # An ordered set.
        self._calls_soon: dict[Callable[[], None], None] = {}
        self.thread = threading.Thread(target=self._run, daemon=True)

    def open(self, hooks: Hooks) -> None:
        """Starts to connect in the background."""
        self._hooks = hooks
        self.thread.start()
        threading.Thread(target=self._send_heartbeats, daemon=True).start()

    def cancel(self, mailbox: str, task_id: str) -> HubFuture[CancelOutcome]:
        """Cancels a task or a schedule."""
        call = session_pb2.CancelCall(mailbox=mailbox, task_id=task_id, reason=f"cancelled by {self._client}")
        future: HubFuture[CancelOutcome] = running_future()

        def answered(item: Item) -> None:
            if item.error:
                future.set_exception(item.error)
            else:
                future.set_result(enum_name(cast(session_pb2.CancelAnswer, item.ack), "outcome"))

        self.link.check_process()
        with self.lock:
            self.send_reliably(Item("cancel", call.SerializeToString(), answered))
        return future

    def close(self, grace_s: float | None = None) -> None:
        """Ends the session when it is idle, or after `grace_s`. On an event loop it returns at once; see `Hub.close`."""
        if self.link.is_inherited():
            return
        with self.lock:
            if grace_s is None:
                grace_s = self._grace_end - time.monotonic() if self.closing else DEFAULT_GRACE_S
            self._grace_end = time.monotonic() + grace_s
            self.grace.begin(time.monotonic(), grace_s)
            self.closing = True
            self.link.send_frame(flush_acks=True)
            self._hooks.closing()
        if running_loop():
            threading.Thread(target=self.close, args=[grace_s]).start()
            return
        with self.lock:
            if self._has_work() and self.link.is_unreached and is_interrupted():
                unsent = len(self._outbox) + len(self._unfinished)
                log.warning("closing at once, because no broker was reached (unsent tasks and calls: %d)", unsent)
                self.link.terminated.set()
            for seconds in grace_s, CLOSE_ABORT_GRACE_S:
                self.lock.wait_for(self._is_idle, min(seconds, threading.TIMEOUT_MAX))
                abort_late(self.held.values(), grace_s)
            is_releasing = self._last_release is not None and not self._last_release.is_answered
            wait_s = LAST_DELIVERY_S if self._has_work() or is_releasing else GOODBYE_S
            self.link.terminated.set()
            self.link.send_frame(goodbye=True)
            self.link.outgoing.put(None)
        self.thread.join(wait_s)
        self.link.disconnect()

    def fail(self, error: Exception) -> None:
        """Closes the session, so that `wait` and all requests raise the error. A closing session ignores the error."""
        with self.lock:
            if self.closing or self.link.terminated.is_set():
                return
            self.link.error = error
        log.error("%s", error)
        self._hooks.failed()

    def _is_idle(self) -> bool:
        return self.link.terminated.is_set() or not self._has_work()

    def _has_work(self) -> bool:
        return bool(self.held or self._outbox or self._unfinished)

    def finish_before_close(self, future: HubFuture[Any]) -> None:
        """Makes `close` wait for a call, as it does for unacknowledged items."""

        def finished(_: object) -> None:
            with self.lock:
                self._unfinished.discard(future)
                self.lock.notify_all()

        self._unfinished.add(future)
        future.add_done_callback(finished)

    def attach(self, attach: session_pb2.Attach) -> None:
        """Attaches to a mailbox, now and on each new connection. Called with the lock held."""
        self.attachments[attach.attachment] = attach
        if not self._own_requester.delays(attach):
            self._own_requester.rename_attachment(attach)
            self.link.send_frame(attach=[attach])
        if stand_in := self._stand_ins.pop(attach.attachment, None):
            self._send_detach(stand_in.attachment)

    def pause(self, attachment: int) -> None:
        """Stops the deliveries of an attachment until `resume`. Called with the lock held.

        A window can't be closed. After a mere detach, the mailbox might have no worker, so that listeners would consume
        its tasks, and broadcasts would skip it. So an attachment that accepts no task takes the place of this one.
        """
        if (attach := self.attachments.get(attachment)) and attachment not in self._stand_ins:
            stand_in = self._stand_ins[attachment] = session_pb2.Attach(
                attachment=next(self.link.numbers),
                mailbox=attach.mailbox,
                agent=attach.agent,
                window=attach.window,
                types=[PAUSED_TYPE],
            )
            self._unthrottled.discard(attachment)
            self.link.send_frame(attach=[stand_in])
            self._send_detach(attachment)

    def resume(self, attachment: int) -> None:
        """Undoes `pause`. Called with the lock held."""
        if attachment in self._stand_ins:
            self.attach(self.attachments[attachment])

    def is_unthrottled(self, attachment: int) -> bool:
        """Whether the broker says that the mailbox of this attachment has no throttle."""
        return attachment in self._unthrottled

    def detach(self, attachment: int) -> None:
        self._unthrottled.discard(attachment)
        if attach := self.attachments.pop(attachment, None):
            self._send_detach(self._stand_ins.pop(attachment, attach).attachment)
        self._hooks.detached(attachment)

    def _send_detach(self, attachment: int) -> None:
        self.link.send_frame(detach=[session_pb2.Detach(attachment=attachment)])

    def extend(self, lease: bytes, seconds: float) -> None:
        """Restarts the time limit of a task that has one. 0 stands for the task's own limit."""
        run_ms = int(min(max(seconds * 1000, 0), MAX_UINT32))
        with self.lock:
            if aborted := self.held.get(lease):
                self._extended_until[aborted] = time.monotonic() + run_ms / 1000 if run_ms else None
            self._send_extension(lease, run_ms)

    def _send_extension(self, lease: bytes, run_ms: int) -> None:
        self.link.outgoing.put(Item("extend", session_pb2.Extend(lease=lease, run_ms=run_ms).SerializeToString()))

    def _extend_again(self) -> None:
        """Repeats the extensions, which may have been lost with the connection."""
        for lease, aborted in self.held.items():
            until = self._extended_until.pop(aborted, 0.0)
            if until is None:
                # Only once, because each repetition gives the task more time.
                self._send_extension(lease, 0)
            elif (left_s := until - time.monotonic()) > 0:
                self.extend(lease, left_s)

    def send_reliably(self, item: Item) -> None:
        """Sends an item, and resends it on each new connection until it is answered. Called with the lock held."""
        self._own_requester.rename_task(item)
        self._outbox.add(item)
        if self.link.terminated.is_set():
            self._outbox.fail_all(self.link.end_error())

    def send_together(self, items: list[Item]) -> None:
        """Like `send_reliably`, for tasks that form a batch of their own."""
        self._outbox.add_together(items)
        if self.link.terminated.is_set():
            self._outbox.fail_all(self.link.end_error())

    def later(self, ms: int, call: Callable[[], None]) -> None:
        """Makes a call after a delay, with the lock held."""

        def locked() -> None:
            with self.lock:
                call()

        start_timer(ms, locked)

    def soon(self, call: Callable[[], None]) -> None:
        """Like `later`, within a second. All calls share one timer, which is a thread. Called with the lock held."""
        if not self._calls_soon:
            self.later(SOON_MS, self._make_calls_soon)
        self._calls_soon[call] = None

    def _make_calls_soon(self) -> None:
        calls, self._calls_soon = self._calls_soon, {}
        for call in calls:
            call()

    def hold(self, lease: bytes) -> Aborted:
        """Keeps a lease until `settle` or `release`. Returns the event that is set when the lease is lost."""
        aborted = self.held[lease] = Aborted()
        return aborted

    def complete(self, lease: bytes) -> None:
        """Completes a result without holding its lease. Called with the lock held."""
        settlement = session_pb2.Settlement(lease=lease)
        settlement.completed.SetInParent()
        self.send_reliably(Item("settle", settlement.SerializeToString(), lease=lease))

    def failure_counts(self, settlement: session_pb2.Settlement) -> bool:
        """Whether the broker gets a handler's failure or delay. Otherwise the task is requeued without using an attempt.

        That is so after an abort, and for a retryable error during shutdown, which the shutdown may have caused: at
        exit, for example, executors refuse calls.
        """
        aborted = self.held.get(settlement.lease)
        return aborted is not None and not aborted.is_set() and not (self.closing and settlement.failed.retryable)

    def settle(self, settlement: session_pb2.Settlement, on_exhausted: Callable[[], None] | None = None) -> None:
        with self.link.mutex:
            lease = settlement.lease
            is_outcome = settlement.HasField("completed") or settlement.released.HasField("suspension")
            is_final = is_outcome or self.failure_counts(settlement)
            if is_final:
                self.send_reliably(
                    Item("settle", settlement.SerializeToString(), lease=lease, on_exhausted=on_exhausted)
                )
            if not is_final or lease not in self.held:
                self.release(lease, settlement.cost if settlement.HasField("cost") else None, settlement.estimated_cost)
            self.held.pop(lease, None)
            self.lock.notify_all()

    def release(self, lease: bytes, cost: int | None = None, estimated_cost: int = 0) -> None:
        """Requeues a task without using an attempt. For an aborted lease, that frees its throttle slot and serial key.

        Sent only once: the broker also releases a lease that the session no longer lists.
        """
        with self.lock:
            self.held.pop(lease, None)
            released = session_pb2.Settlement(
                lease=lease, released=session_pb2.Released(), cost=cost, estimated_cost=estimated_cost
            )
            self._last_release = Item("settle", released.SerializeToString())
            self.link.outgoing.put(self._last_release)
            self.lock.notify_all()

    def _run(self) -> None:
        try:
            self.link.run()
        except Exception as error:
            # For example, no thread could be started for a handler. A session that has stopped reading must not keep
            # its tasks.
            log.exception("the session has ended")
            self.link.error = error
        with OneWakeUp(), self.lock:
            self.link.terminated.set()
            cause = self.link.end_error()
            self.abort(list(self.held))
            self._outbox.fail_all(cause)
            self.lock.notify_all()
            self._hooks.ended(cause)
        if self.link.error:
            self.closed.set_exception(self.link.error)
        else:
            self.closed.set_result(None)

    def _greet(self) -> None:
        self._hooks.connecting()
        self._outbox.disconnected()
        self._unthrottled.clear()
        hello = session_pb2.Hello(
            session_id=self.link.session_id,
            incarnation=self.link.incarnation,
            client=self._client,
            in_flight=self._leases() if self.link.session_id else [],
            attachments_complete=True,
            reads_payload_refs=True,
            reads_journals=True,
            replay_version=MAX_REPLAY_VERSION,
            fails_over_quickly=True,
            settle_acks_may_wait_briefly=not self.closing,
        )
        attachments = [each for each in self.attachments.values() if not self._own_requester.delays(each)]
        self.link.send_frame(hello=hello, attach=[self._stand_ins.get(each.attachment, each) for each in attachments])

    def _learn_requester(self, welcome: session_pb2.Welcome) -> None:
        delayed = list(filter(self._own_requester.delays, self.attachments.values()))
        self._own_requester.learn(welcome)
        for attach in delayed:
            self.attach(attach)
        for item in self._outbox:
            self._own_requester.rename_task(item)

    def _send_heartbeats(self) -> None:
        """Sends heartbeats, which renew all leases. The hash is the XOR of the first four 32-bit words of each lease."""
        while self.link.wait_for_heartbeat():
            with self.lock:
                self.link.check_broker(has_tasks=bool(self.held))
                combined = 0
                for lease in self.held:
                    for word in struct.unpack("<4I", lease[:16]):
                        combined ^= word
                self.link.send_frame(heartbeat=session_pb2.Heartbeat(in_flight=len(self.held), hash=combined))

    def _leases(self) -> list[bytes]:
        """The held leases, and those whose settlement is not yet acknowledged."""
        return [*self.held, *self._outbox.leases()]

    def _handle_frame(self, frame: session_pb2.ServerFrame) -> None:
        if frame.HasField("welcome"):
            self.link.welcome(frame.welcome)
            if not frame.welcome.resumed:
                self.abort(list(self.held))
            self._extend_again()
            if not self._own_requester.is_known:
                self._learn_requester(frame.welcome)
            self._outbox.connected(self.link.outgoing)
        if frame.cluster_level:
            self.link.cluster_level = frame.cluster_level
        for suggestion in frame.suggestions:
            self.link.suggested(suggestion)
        for attached in frame.attached:
            attach = self.attachments.get(attached.attachment)
            if attach:
                (self._unthrottled.add if attached.unthrottled else self._unthrottled.discard)(attached.attachment)
                self._attached(attach, attached.refusal)
        for acks in frame.publish_ack, frame.settle_ack, frame.write_ack, frame.cancel:
            for ack in acks:
                self._outbox.acknowledged(ack)
        self.abort([abort.lease for abort in frame.abort])
        # Before the deliveries, because the last report of a task may share a frame with its result.
        for progress in frame.progress:
            self._hooks.progressed(progress)
        for delivery in frame.delivery:
            if delivery.attachment in self.attachments and delivery.attachment not in self._stand_ins:
                self._hooks.delivered(delivery)
            else:  # The delivery raced with the detach.
                self.release(delivery.lease)
        if frame.HasField("go_away"):
            self.link.go_away(frame.go_away)
        if frame.list_in_flight:
            self.link.send_frame(in_flight=session_pb2.InFlight(leases=self._leases()))
        self.lock.notify_all()

    def _attached(self, attach: session_pb2.Attach, refusal: session_pb2.Refusal) -> None:
        number, mailbox, wait_ms = attach.attachment, attach.mailbox, refusal.retry_after_ms
        if not refusal.code:
            self._denied[number] = ""
            return
        is_name_denied = refusal.code == PERMISSION_DENIED and refusal.field == "agent"
        if is_name_denied and attach.agent == self.generated_name and number not in self._denied:
            # A name needs the permission `be`, which a policy need not give to a worker.
            attach.agent = ""
            self._attach_again(attach, self.link.incarnation)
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
        start_timer(wait_ms, self._attach_again, attach, self.link.incarnation)

    def _attach_again(self, attach: session_pb2.Attach, incarnation: int) -> None:
        with self.lock:
            # A newer connection has already sent the attachment in its hello.
            is_current = incarnation == self.link.incarnation and self.attachments.get(attach.attachment) is attach
            if is_current and attach.attachment not in self._stand_ins:
                self.link.send_frame(attach=[attach])

    def abort(self, leases: Iterable[bytes]) -> None:
        for lease in leases:
            if aborted := self.held.pop(lease, None):
                aborted.set()
