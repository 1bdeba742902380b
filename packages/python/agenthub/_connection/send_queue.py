"""Combines what a connection has to send into few frames."""

import math
import queue
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Literal, TypeVar

from agenthub.v1 import session_pb2

# The size at which a frame takes no more items.
FRAME_BYTES = 256 * 1024
# What a frame adds to one item, at most.
ENVELOPE_BYTES = 64
# What each further task adds to a batch besides its data, at most.
TASK_OVERHEAD_BYTES = 10
# The most items in a frame, unless the broker's limit is lower.
FRAME_ITEMS = 1000

T = TypeVar("T")
Kind = Literal["publish", "settle", "write", "extend", "cancel"]
Ack = session_pb2.PublishAck | session_pb2.SettleAck | session_pb2.WriteAck | session_pb2.CancelAnswer

FRAME_FIELDS = {field.name: field.number for field in session_pb2.ClientFrame.DESCRIPTOR.fields}
# `Publish.tasks`, `Settle.settlements` and `WriteBatch.writes` have the same number.
ITEMS_FIELD = session_pb2.Publish.TASKS_FIELD_NUMBER


@dataclass(eq=False, slots=True)
class Item:
    """A task, a settlement, a write, an extension or a cancel call, and later the broker's answer to it, if any."""

    kind: Kind
    data: bytes
    """The serialized message. Empty for the item that stands for a `publish_batch` without tasks."""
    on_answer: Callable[["Item"], None] | None = None
    """Called once, when `ack` or `error` is set. Must not block."""
    lease: bytes = b""
    """The lease of a settlement."""
    checks_duplicate: bool = False
    """Whether to ask the broker if the id of the task is in use."""
    has_chosen_id: bool = False
    """Whether the caller has chosen the id of the task."""
    group: object = None
    """Shared by the tasks that form a batch of their own."""
    on_retry: Callable[[], None] | None = None
    """Called after each temporary refusal. Must not block."""
    on_exhausted: Callable[[], None] | None = None
    """Called if the settlement has used its task's last attempt. Must not block."""
    may_be_stored: bool = False
    is_answered: bool = False
    """Whether the broker has accepted or refused the item."""
    ack: Ack | None = None
    """The ack of the whole batch."""
    error: Exception | None = None
    duplicate: bool | None = None
    recipients: int | None = None


class SendQueue:
    """The outgoing frames of one connection. Any thread may `put`, and gRPC's thread iterates over `frames`.

    A frame has the items that were queued while the previous frame was being sent, in one batch of each kind.
    Extensions share a frame only with each other. A frame never waits for more items.
    """

    def __init__(self, numbers: Iterator[int], durability: session_pb2.Durability) -> None:
        self._numbers = numbers
        self._durability = durability
        self._queue: queue.SimpleQueue[Item | list[Item] | session_pb2.ClientFrame | None] = queue.SimpleQueue()
        self.put = self._queue.put
        """Queues an item, or a list of tasks or a frame that is sent on its own. None ends `frames`."""
        self.limits = session_pb2.Limits()
        self.batches: dict[int, list[Item]] = {}
        """The items of each batch or call that was sent, by its number. The receiver of the ack removes them."""

    def frames(self) -> Iterator[bytes]:
        """Yields serialized frames, and blocks while there is nothing to send."""
        items: list[Item] = []
        room = max_items = 0
        while True:
            entry = self._queue.get()
            # The broker handles the fields of a frame in a fixed order, so everything else ends the frame.
            is_batched = isinstance(entry, Item) and entry.kind != "cancel"
            size = len(entry.data) + ENVELOPE_BYTES if isinstance(entry, Item) else 0
            is_extension = isinstance(entry, Item) and entry.kind == "extend"
            if items and (not is_batched or size > room or is_extension != (items[0].kind == "extend")):
                yield self._frame(items)
                items = []
            if entry is None:
                return
            if not isinstance(entry, Item):
                yield from self._own_frames(entry) if isinstance(entry, list) else [entry.SerializeToString()]
            elif not is_batched:
                yield self._call(entry)
            else:
                if not items:
                    room = min(FRAME_BYTES, self.limits.frame_bytes)
                    max_items = min(FRAME_ITEMS, self.limits.batch_tasks)
                items.append(entry)
                room -= size
                if len(items) >= max_items or self._queue.empty():
                    yield self._frame(items)
                    items = []

    def _own_frames(self, tasks: list[Item]) -> Iterator[bytes]:
        """One frame for the tasks, unless the broker's limits require more."""
        if not tasks[0].data:
            header = self._header("publish", tasks)
            yield field_prefix(FRAME_FIELDS["publish"], len(header)) + header
            return
        room = self.limits.frame_bytes - ENVELOPE_BYTES
        for part in split(tasks, lambda item: len(item.data) + TASK_OVERHEAD_BYTES, room, self.limits.batch_tasks):
            yield self._frame(part)

    def _frame(self, items: list[Item]) -> bytes:
        """Joins the serialized items. Adding them to a `ClientFrame` would copy each payload several times."""
        if items[0].kind == "extend":
            return b"".join(field_prefix(FRAME_FIELDS["extend"], len(item.data)) + item.data for item in items)
        batches: dict[Kind, list[Item]] = {}
        for item in items:
            batches.setdefault(item.kind, []).append(item)
        frame = []
        for kind, batch in batches.items():
            parts = [self._header(kind, batch)]
            for item in batch:
                parts += field_prefix(ITEMS_FIELD, len(item.data)), item.data
            frame += [field_prefix(FRAME_FIELDS[kind], sum(map(len, parts))), *parts]
        return b"".join(frame)

    def _header(self, kind: Kind, batch: list[Item]) -> bytes:
        """Numbers a batch, and serializes its fields other than the items."""
        number = next(self._numbers)
        self.batches[number] = batch
        if kind == "publish":
            checked = [index for index, item in enumerate(batch) if item.checks_duplicate]
            chosen = [index for index, item in enumerate(batch) if item.has_chosen_id and not item.checks_duplicate]
            publish = session_pb2.Publish(
                batch=number, durability=self._durability, check_duplicates=checked, chosen_ids=chosen
            )
            return publish.SerializeToString()
        return (session_pb2.Settle if kind == "settle" else session_pb2.WriteBatch)(batch=number).SerializeToString()

    def _call(self, item: Item) -> bytes:
        call = session_pb2.CancelCall.FromString(item.data)
        call.call = next(self._numbers)
        self.batches[call.call] = [item]
        return session_pb2.ClientFrame(cancel=[call]).SerializeToString()


def split(
    entries: Iterable[T], size_of: Callable[[T], int], max_bytes: int, max_count: float = math.inf
) -> Iterator[list[T]]:
    """Splits entries into consecutive parts within the limits. A larger entry gets its own part."""
    part: list[T] = []
    total = 0
    for entry in entries:
        size = size_of(entry)
        if part and (total + size > max_bytes or len(part) >= max_count):
            yield part
            part, total = [], 0
        part.append(entry)
        total += size
    if part:
        yield part


def field_prefix(number: int, size: int) -> bytes:
    """What precedes a nested message of `size` bytes in protobuf's encoding, for a field number below 16."""
    prefix = [number << 3 | 2]
    while size > 0x7F:
        prefix.append(size & 0x7F | 0x80)
        size >>= 7
    prefix.append(size)
    return bytes(prefix)
