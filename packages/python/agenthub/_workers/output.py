"""Writes the output, the steps, the saved state and the slot changes of one lease."""

from collections import deque
from collections.abc import Generator
from concurrent.futures import CancelledError
from dataclasses import dataclass
from typing import Any

import grpc

from agenthub._base.abort import Aborted
from agenthub._base.errors import HubError, PermanentError, late_call
from agenthub._base.event_loops import running_loop
from agenthub._base.futures import HubFuture, running_future
from agenthub._connection.send_queue import Item
from agenthub._connection.session import Session
from agenthub._steps.output_match import OutputMatch
from agenthub._steps.parts import split_result
from agenthub._workers.reported_cost import ReportedCost
from agenthub.v1 import session_pb2, stream_pb2, task_pb2

# The size at which a write takes no more chunks: half the smallest frame limit that a broker can have.
WRITE_BYTES = 32 * 1024
# What protobuf adds to each chunk of a write, at most.
CHUNK_OVERHEAD_BYTES = 4
# The largest part of a step's result. A write shares its log record with the ledger and the saved state of the task.
PART_BYTES = 256 * 1024
# How many writes may be unacknowledged before the handler has to wait.
MAX_PENDING_WRITES = 4
# Output of this size is sent at once, so that pacing does not limit the throughput of a task.
MAX_PACED_BYTES = 8 * 1024


class Ready(HubFuture[None]):
    """Done from the start. Awaiting it only gives other coroutines a turn, which costs little for each token."""

    def __await__(self) -> Generator[Any, None, None]:
        yield


READY: HubFuture[None] = Ready()
READY.set_result(None)


@dataclass(slots=True)
class PendingWrite:
    """A write that is being filled, waits for its turn, or is in flight."""

    write: session_pb2.Write
    size: int = 0
    # Set once the write is in flight.
    item: Item | None = None
    # Created on demand, because nobody waits for most chunks.
    future: HubFuture[None] | None = None

    @property
    def acknowledged(self) -> HubFuture[None]:
        """Read with the lock of the session held."""
        self.future = self.future or running_future()
        return self.future


class Output:
    """Keeps one write in flight; what is added meanwhile forms the next ones. The lock of the session guards its state.

    A write that only continues the output waits for the pacer of the session.
    """

    header: task_pb2.JournalHeader | None = None
    """Goes with the first write that belongs to the journal."""
    has_unrecorded_writes = False
    """Whether the run has saved a state, or has reported a cost outside steps. A replay would not get the same outcome."""

    def __init__(self, session: Session, lease: bytes, aborted: Aborted) -> None:
        self._session = session
        self._lease = lease
        self._aborted = aborted
        # Only the first write may be in flight.
        self._pending: deque[PendingWrite] = deque()
        self._writes = 0
        # The number of the last write that must not wait for the pacer.
        self._last_urgent = 0
        self._ends_with_chunk = False
        # Set while readers have chunks that this run has not emitted yet.
        self._match: OutputMatch | None = None
        self.has_ended = False
        self.cost = ReportedCost(session, lease, aborted)
        # Why some output is not stored.
        self._error: Exception | None = None

    @property
    def has_failed(self) -> bool:
        """Whether a write was refused, or the task was aborted."""
        return self._error is not None or self._aborted.is_set()

    @property
    def has_begun(self) -> bool:
        return self._writes > 0

    @property
    def is_writing(self) -> bool:
        return bool(self._pending)

    def check_open(self, call: str) -> None:
        """Raises RuntimeError if the handler has ended."""
        if self.has_ended:
            raise RuntimeError(late_call(call, self._aborted.task_id))

    def keep(self, match: OutputMatch) -> None:
        """Called before any write. Readers keep their output, unless the run emits something else."""
        if not match.is_complete:
            with self._session.lock:
                self.add_entries(session_pb2.JournalEntry(keep_output=True))
                self._match = match

    def emit(self, chunk: task_pb2.Content) -> HubFuture[None]:
        """Adds a chunk. The future is done when there is room for more."""
        self._session.link.check_process()
        with self._session.lock:
            self.check_open("emit()")
            future = self.add_chunk(chunk)
        return wait_unless_on_loop(future)

    def add_chunk(self, chunk: task_pb2.Content) -> HubFuture[None]:
        """Like `emit`, but never blocks. Called with the lock held."""
        if self._match and self._match.take(chunk):
            if self._match.is_complete:
                self._match = None
            return READY
        self._end_match()
        self._add(session_pb2.Write(chunks=[chunk]), chunk.ByteSize(), is_chunk=True)
        is_full = len(self._pending) > MAX_PENDING_WRITES
        return self._pending[-1 - MAX_PENDING_WRITES].acknowledged if is_full else READY

    def add_step(self, step: stream_pb2.Step, result: bytes = b"") -> HubFuture[None]:
        """Adds a step and its result. The future is done when they are durable. Called with the lock held."""
        # The output of a step is what readers have of it at its record.
        if self._match and step.id in self._match.steps:
            self._end_match()
        limits = self._session.link.limits
        part_bytes = min(limits.chunk_bytes, limits.frame_bytes // 2, limits.stream_bytes // 2, PART_BYTES)
        for part in split_result(step, result, part_bytes):
            self._add(session_pb2.Write(parts=[part]), part.ByteSize())
        return self._add(session_pb2.Write(steps=[step]), step.ByteSize()).acknowledged

    def add_entries(self, *entries: session_pb2.JournalEntry) -> HubFuture[None]:
        """Like `add_step`. Without entries, it writes only the header."""
        write = session_pb2.Write(entries=entries)
        return self._add(write, write.ByteSize()).acknowledged

    def add_last_warning(self, entry: session_pb2.JournalEntry) -> HubFuture[None]:
        """Like `add_entries`, after `finish`. So a refusal does not fail the task."""
        return self._append(session_pb2.Write(entries=[entry]), entry.ByteSize()).acknowledged

    def save(self, state: task_pb2.Content) -> HubFuture[None]:
        """Adds a state. The future is done when the state and all earlier chunks are durable."""
        self._session.link.check_process()
        with self._session.lock:
            self.check_open("save()")
            future = self._add(session_pb2.Write(state=state), state.ByteSize()).acknowledged
        return wait_unless_on_loop(future)

    def change_slot(self, change: session_pb2.SlotChange) -> HubFuture[None]:
        """Adds a slot change, which replaces an unsent one. The future is done when it is acknowledged or has failed.

        Called with the lock held. A handler that has ended may still release its slot.
        """
        return READY if self._error else self._append(session_pb2.Write(slot=change), 0).acknowledged

    def end(self) -> HubFuture[None] | None:
        """Refuses further writes. Returns the future of the last one, if that is still pending."""
        with self._session.link.mutex:
            self._end_match()
            self.has_ended = True
            # A settlement needs no slot.
            self._withdraw_acquire()
            self._last_urgent = self._writes
            self._send()
            return self._pending[-1].acknowledged if self._pending else None

    def finish(self) -> None:
        """Refuses further writes, and waits for the pending ones. Raises if any output or state is not stored."""
        if last := self.end():
            last.result()
        if self._error:
            raise self._error

    def _end_match(self) -> None:
        """If readers have more than this run has emitted, replaces their output."""
        if match := self._match:
            self._match = None
            self.add_entries(session_pb2.JournalEntry(keep_output=False))
            for chunk in match.matched:
                self.add_chunk(chunk)

    def _withdraw_acquire(self) -> None:
        """Turns each unacknowledged ACQUIRE into a RELEASE, which a full throttle does not refuse.

        The write can't be dropped, because output may share it or follow it. The broker may store either version.
        """
        for pending in self._pending:
            if pending.write.slot == session_pb2.SLOT_CHANGE_ACQUIRE:
                pending.write.slot = session_pb2.SLOT_CHANGE_RELEASE
                if pending.item:
                    pending.item.data = pending.write.SerializeToString()

    def _add(self, part: session_pb2.Write, size: int, *, is_chunk: bool = False) -> PendingWrite:
        self.check_open("step()")
        if self.header and needs_header(part):
            part.entries.insert(0, session_pb2.JournalEntry(header=self.header))
            self.header = None
        return self._append(part, size, is_chunk=is_chunk)

    def _append(self, part: session_pb2.Write, size: int, *, is_chunk: bool = False) -> PendingWrite:
        if not self._writes:
            self._aborted.on_set(self._abort)
        if self._error:
            raise self._error
        size += CHUNK_OVERHEAD_BYTES
        if (
            not self._pending
            or self._pending[-1].item
            or self._pending[-1].size + size > WRITE_BYTES
            or overtakes(part, self._pending[-1].write)
        ):
            self._writes += 1
            part.lease, part.number = self._lease, self._writes
            self._pending.append(pending := PendingWrite(part))
        else:
            pending = self._pending[-1]
            if part.HasField("state"):
                pending.write.ClearField("state")
            pending.write.MergeFrom(part)
        pending.size += size
        if not (is_chunk and self._ends_with_chunk and pending.size < MAX_PACED_BYTES):
            self._last_urgent = self._writes
        self._ends_with_chunk = is_chunk
        self._schedule()
        return pending

    def _schedule(self) -> None:
        if (first := self._pending[0]).item:
            return
        if len(self._pending) > 1 or first.write.number <= self._last_urgent:
            self._send()
        else:
            self._session.pacer.hold(self._send)

    def _send(self) -> None:
        """Sends the first write, unless it is in flight."""
        if not self._pending or (first := self._pending[0]).item:
            return
        self.cost.attach_to(first.write)
        first.item = Item("write", first.write.SerializeToString(), self._answered)
        self._session.send_reliably(first.item)

    def _answered(self, item: Item) -> None:
        if self._error:
            return
        if isinstance(item.error, HubError) and item.error.code == grpc.StatusCode.ABORTED:
            self._session.abort([self._lease])
            self._abort()
        elif item.error:
            self._fail(PermanentError(str(item.error)))
        else:
            stored = self._pending.popleft()
            if self._pending:
                self._schedule()
            # Last, because a callback of the future may add a write.
            if stored.future:
                stored.future.set_result(None)

    def _abort(self) -> None:
        with self._session.lock:
            self._fail(CancelledError("the task was aborted"))

    def _fail(self, error: Exception) -> None:
        self._error = self._error or error
        self._match = None
        while self._pending:
            self._pending.popleft().acknowledged.set_exception(self._error)


def needs_header(part: session_pb2.Write) -> bool:
    if part.chunks:
        return bool(part.chunks[0].step)
    return not part.HasField("state") and not (part.entries and part.entries[0].HasField("warning"))


def overtakes(part: session_pb2.Write, write: session_pb2.Write) -> bool:
    """The broker stores the entries of a write before its steps, but discards depend on their order with failures."""
    return bool(part.entries) and any(
        step.state != stream_pb2.STEP_STATE_SUCCEEDED and not step.concurrent for step in write.steps
    )


def wait_unless_on_loop(future: HubFuture[None]) -> HubFuture[None]:
    """Blocks a thread until the future is done. A coroutine has to await the future instead."""
    if future is not READY and not running_loop():
        future.result()
    return future
