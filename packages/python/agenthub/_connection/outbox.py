"""Keeps tasks, settlements, writes and cancel calls until the broker has answered them."""

import itertools
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial

import grpc

from agenthub._base.errors import refused
from agenthub._base.logs import log
from agenthub._connection.send_queue import ENVELOPE_BYTES, Ack, Item, SendQueue
from agenthub.v1 import session_pb2

RESOURCE_EXHAUSTED = grpc.StatusCode.RESOURCE_EXHAUSTED.value[0]
# Tasks that a limit has refused for this long cause a warning, and another one after each `REPEAT_WARNING_S`.
WARN_AFTER_S = 5
REPEAT_WARNING_S = 60


def too_large(item: Item, limits: session_pb2.Limits) -> Exception:
    """The error for an item that fits into no frame. A task gets the refusal that a smaller one gets from the broker."""
    size = len(item.data)
    if item.kind != "publish":
        return ValueError(f"a batch of {size + ENVELOPE_BYTES} bytes: grpc.maxMessageBytes is {limits.frame_bytes}")
    message = f"the task has {size} bytes; at most {limits.task_bytes} are accepted (limits.taskBytes)"
    return refused([session_pb2.Refusal(code=RESOURCE_EXHAUSTED, message=message, limit="limits.taskBytes")])


class Outbox:
    """Sends each item again after a temporary refusal and on each new connection. The lock of the session guards it.

    Each item gets its own answer, so a refusal does not fail the others in its batch. But the broker acknowledges a
    batch as a whole, so a slow shard or duplicate check delays the answers to all its items.

    `later(ms, call)` makes the call after that time, with the lock held.
    """

    def __init__(self, later: Callable[[int, Callable[[], None]], None]) -> None:
        self._later = later
        # An ordered set.
        self._items: dict[Item, None] = {}
        # None until the welcome, which has the broker's limits.
        self._queue: SendQueue | None = None
        # For each limit: when it has last refused a task, and when that causes a warning.
        self._limits: dict[str, tuple[float, float]] = {}

    def __len__(self) -> int:
        return len(self._items)

    def __iter__(self) -> Iterator[Item]:
        return iter(self._items)

    def leases(self) -> list[bytes]:
        """The leases whose settlement is not yet acknowledged."""
        return [item.lease for item in self._items if item.lease]

    def add(self, item: Item) -> None:
        self._items[item] = None
        if (queue := self._queue) and self._prepare(item, queue):
            queue.put(item)

    def add_together(self, items: list[Item]) -> None:
        """Adds tasks that must keep their order, and so are sent and retried in a batch of their own."""
        group = object()
        for item in items:
            item.group, self._items[item] = group, None
        if self._queue:
            self._transmit(items, self._queue)

    def connected(self, queue: SendQueue) -> None:
        """Sends all items on a new connection, in their order."""
        self._queue = queue
        self._transmit(list(self._items), queue)

    def disconnected(self) -> None:
        self._queue = None

    def fail_all(self, error: Exception) -> None:
        for item in list(self._items):
            self._answer(item, error)

    def acknowledged(self, ack: Ack) -> None:
        """Answers the items of a batch or call, and schedules a retry for those that were refused temporarily."""
        if not (queue := self._queue):
            return
        refusals: Iterable[session_pb2.Refusal]
        if isinstance(ack, session_pb2.CancelAnswer):
            number, refusals = ack.call, () if ack.outcome else [ack.refusal]
        else:
            number, refusals = ack.batch, ack.refused
        if not (batch := queue.batches.pop(number, None)):
            return
        if isinstance(ack, session_pb2.PublishAck):
            record_details(batch, ack)
        elif isinstance(ack, session_pb2.SettleAck):
            for index in ack.exhausted:
                if on_exhausted := batch[index].on_exhausted:
                    on_exhausted()
        refusal_at = {refusal.index: refusal for refusal in refusals}
        retries: dict[int, list[Item]] = {}
        for index, item in enumerate(batch):
            item.is_answered = True
            refusal = refusal_at.get(index)
            if refusal is None:
                item.ack = ack
                self._answer(item)
            elif not refusal.retry_after_ms:
                self._answer(item, refused([refusal]))
            elif item in self._items:
                # After any other refusal, such as UNAVAILABLE, the task may have been stored.
                item.may_be_stored = refusal.code != RESOURCE_EXHAUSTED
                retries.setdefault(0 if item.group else refusal.retry_after_ms, []).append(item)
                if item.kind == "publish" and refusal.limit:
                    self._warn_if_lasting(refusal)
                if item.on_retry:
                    item.on_retry()
        for ms, items in retries.items():
            # The tasks of a group wait for the longest delay, to keep their order.
            wait_ms = ms or max(each.retry_after_ms for each in refusal_at.values())
            self._later(wait_ms, partial(self._retry, items, queue))

    def _warn_if_lasting(self, refusal: session_pb2.Refusal) -> None:
        """A publish waits without a time limit, so its caller would never see the reason."""
        now = time.monotonic()
        last, warns_at = self._limits.get(refusal.limit, (now, now + WARN_AFTER_S))
        if now - last > WARN_AFTER_S + refusal.retry_after_ms / 1000:
            warns_at = now + WARN_AFTER_S
        elif now >= warns_at:
            warns_at = now + REPEAT_WARNING_S
            log.warning(
                "published tasks are retried until the hub closes, because the broker refuses them: %s", refusal.message
            )
        self._limits[refusal.limit] = (now, warns_at)

    def _retry(self, items: list[Item], queue: SendQueue) -> None:
        # A newer connection sends the items by itself.
        if queue is self._queue:
            self._transmit(items, queue)

    def _transmit(self, items: list[Item], queue: SendQueue) -> None:
        for group, members in itertools.groupby(items, lambda item: item.group):
            ready = [item for item in members if item in self._items and self._prepare(item, queue)]
            if group and ready:
                queue.put(ready)
            else:
                for item in ready:
                    queue.put(item)

    def _prepare(self, item: Item, queue: SendQueue) -> bool:
        """Records that the item is about to be sent. If the broker can't take it, fails it and returns False."""
        if len(item.data) + ENVELOPE_BYTES > queue.limits.frame_bytes:
            # The broker would end the connection, and the next one as well.
            self._answer(item, too_large(item, queue.limits))
            return False
        if item.may_be_stored:
            # A task must not be reported as a duplicate of its own copy.
            item.checks_duplicate = False
        item.may_be_stored = True
        return True

    def _answer(self, item: Item, error: Exception | None = None) -> None:
        if item not in self._items:
            return
        del self._items[item]
        # The callback may refer to the item, and such a cycle would keep the payload in memory.
        on_answer, item.on_answer, item.error = item.on_answer, None, error
        try:
            if on_answer:
                on_answer(item)
        except Exception:
            log.exception("the answer to a %s can't be handled", item.kind)


def record_details(batch: list[Item], ack: session_pb2.PublishAck) -> None:
    for index in ack.created:
        batch[index].duplicate = False
    for index in ack.duplicates:
        batch[index].duplicate = True
    for each in ack.recipients:
        batch[each.index].recipients = each.count
