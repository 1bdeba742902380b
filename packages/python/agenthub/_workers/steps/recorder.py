"""Writes the journal of one run."""

import contextlib
from collections.abc import Callable
from concurrent.futures import CancelledError
from functools import partial

from agenthub._base.errors import PermanentError, Suspended
from agenthub._base.futures import HubFuture
from agenthub._base.logs import log
from agenthub._connection.send_queue import Item
from agenthub._connection.session import Session
from agenthub._steps.journal import Journal
from agenthub._steps.progress import CHANGED, KEPT, MARKER_PREFIX, marker
from agenthub._steps.version_1 import CONTINUED_VERSION
from agenthub._tasks.step_errors import ReplayWarning
from agenthub._workers.output import READY, Output
from agenthub._workers.steps.hold import Hold
from agenthub.v1 import session_pb2, stream_pb2, task_pb2

# The version of new journals.
REPLAY_VERSION = 2
# Where a lease has the number of its delivery.
DELIVERY_NUMBER = slice(14, 16)
# The attribute of a log record that has the namespace, the mailbox and the id of a held task.
HELD_TASK = "agenthub_held_task"


def header_of(session: Session, delivery: session_pb2.Delivery, version: int) -> task_pb2.JournalHeader:
    """The header that the journal has, or will get."""
    continuation = delivery.task.continuation
    if continuation.journal.HasField("header"):
        return continuation.journal.header
    if continuation.HasField("journal"):
        return task_pb2.JournalHeader(replay_version=CONTINUED_VERSION)
    # A step that was cut off has no record, and an earlier delivery may have run it with a key without the namespace.
    is_first = (
        int.from_bytes(delivery.lease[DELIVERY_NUMBER], "little") == delivery.attempt == 1
        and not continuation.first_accepted_at_ms
    )
    namespace = session.link.last_welcome.namespace if is_first else ""
    return task_pb2.JournalHeader(replay_version=REPLAY_VERSION, key_namespace=namespace, handler_version=version)


class Recorder:
    """Call all methods with the lock of the session held. `Output.finish` reports why a write has failed."""

    hold: Hold | None = None
    """Set once the task is held."""
    last_warning = READY
    """For a handler that has ended. The broker may drop a warning if the settlement precedes this future."""

    def __init__(self, session: Session, delivery: session_pb2.Delivery, output: Output, version: int) -> None:
        self._session, self._delivery, self._output = session, delivery, output
        header = header_of(session, delivery, version)
        self._has_version = version > 0
        self.began_in_version_1 = header.replay_version == CONTINUED_VERSION
        """Whether the journal has begun in replay version 1. Adapters then keep the step names and keys of that version."""
        self.key_namespace = header.key_namespace
        self.accepted_at_ms = delivery.task.continuation.first_accepted_at_ms or delivery.accepted_at_ms
        self.journal = Journal()
        self.stored = READY
        """Done when the entries so far are durable, so that calls may have effects."""
        self.has_begun = delivery.task.continuation.HasField("journal")
        """Whether the handler needs a journal. One that only collects the results of sub-tasks does not."""
        if not delivery.task.continuation.journal.HasField("header"):
            output.header = header
        self._buffered: list[Callable[[], HubFuture[None]]] = []
        self._markers: list[tuple[str, ...]] = []
        self._warnings: set[ReplayWarning] = set()

    @property
    def loses_entries(self) -> bool:
        """After an abort or a refused write, the next run may get concurrent outcomes in another order."""
        return self._output.has_failed

    def check_not_held(self) -> None:
        """Ends the work of a call. `in_turn` keeps the signal from the handler until the run unwinds."""
        if self.hold:
            raise Suspended

    def begin_call(self, *, is_subtask: bool) -> None:
        """Writes the version and what was buffered, because the call may depend on them."""
        if self.has_begun or (is_subtask and not self._buffered and not self._has_version):
            return
        self.has_begun = True
        buffered, self._buffered = self._buffered, []
        for fields in self._markers:
            self.mark(*fields)
        self._markers.clear()
        for write in buffered:
            self.stored = write()
        if (self.key_namespace or self._has_version) and not buffered:
            self.stored = self._add_entries()

    def write_missing_header(self) -> None:
        """Keeps the workers that would continue a journal in version 1 from getting its task."""
        if self._output.header:
            self._add_entries()

    def step(self, step: stream_pb2.Step, result: bytes = b"") -> HubFuture[None]:
        """The future is done when the record is durable. Raises if the output has failed."""
        stored = self._output.add_step(step, result)
        if step.state != stream_pb2.STEP_STATE_SUCCEEDED or "/" in step.id:
            event = stream_pb2.StreamEvent(step=step)
            event.step.result, event.step.chunk_count = result, 0
            self.journal.add(event)
        return stored

    def discard(self, step: stream_pb2.Step) -> None:
        if self.has_begun:
            self._add_step(step)

    def failed_request(self, step: stream_pb2.Step, result: bytes) -> None:
        self._before_effects(partial(self._add_step, step, result))

    def hand_over(self, entry: stream_pb2.HandOver) -> None:
        if "/" in entry.id:
            self.journal.add(stream_pb2.StreamEvent(hand_over=entry))
        self._before_effects(lambda: self._add_entries(session_pb2.JournalEntry(hand_over=entry)))

    def mark(self, *fields: str) -> None:
        """Writes a marker. It begins no journal, and no effect waits for it."""
        if self.has_begun:
            if "/" in fields[0] or fields[1] in (CHANGED, KEPT):
                self.journal.add(stream_pb2.StreamEvent(hand_over=marker(*fields)))
            self._add_entries(session_pb2.JournalEntry(hand_over=marker(*fields)))
        else:
            self._markers.append(fields)

    def mark_idle(self, position: int, calls: int) -> None:
        """Records that the handler awaits only sub-tasks."""
        entry = stream_pb2.HandOver(id=MARKER_PREFIX, position=position, calls=calls)
        self._add_entries(session_pb2.JournalEntry(hand_over=entry))

    def open_wait(self, opened: stream_pb2.WaitOpened) -> HubFuture[None]:
        self.journal.add(stream_pb2.StreamEvent(wait_opened=opened))
        return self._output.add_entries(session_pb2.JournalEntry(open_wait=opened))

    def withdraw(self, call_id: str) -> None:
        """Withdraws a wait, or the waits inside a step whose outcomes the step has not got."""
        records = self.journal.wait_records
        for wait_id in [call_id] if call_id in records.by_id else records.undelivered_in(call_id):
            self.journal.progress.remove(wait_id)
            records.end(0, stream_pb2.WaitEnded(id=wait_id, end=stream_pb2.WAIT_END_WITHDRAWN))
            self._add_entries(session_pb2.JournalEntry(withdraw_wait=wait_id))

    def plan_replay(self, plan: stream_pb2.ReplayPlan) -> None:
        if self.has_begun:
            self._add_entries(session_pb2.JournalEntry(replay_plan=plan))

    def warn(self, warning: ReplayWarning) -> None:
        """Also works after the settlement."""
        if warning in self._warnings or self._output.has_failed or self.hold:
            return
        self._warnings.add(warning)
        task = self._delivery.task
        extra = (
            {HELD_TASK: (self._session.link.last_welcome.namespace, task.to, task.id)}
            if warning.kind == "held"
            else None
        )
        log.warning(
            "replay warning (%s) for task %s of %s: %s", warning.kind, task.id, task.to, warning.message, extra=extra
        )
        entry = session_pb2.JournalEntry(warning=stream_pb2.ReplayWarning(kind=warning.kind, message=warning.message))
        if not self._output.has_ended:
            self._add_entries(entry)
        elif self._delivery.lease in self._session.held:
            self.last_warning = self._output.add_last_warning(entry)
        else:
            write = session_pb2.Write(lease=self._delivery.lease, entries=[entry])
            self._session.send_reliably(Item("write", write.SerializeToString()))

    def _before_effects(self, write: Callable[[], HubFuture[None]]) -> None:
        if self.has_begun:
            self.stored = write()
        else:
            self._buffered.append(write)

    def _add_entries(self, *entries: session_pb2.JournalEntry) -> HubFuture[None]:
        return self._unless_over(partial(self._output.add_entries, *entries))

    def _add_step(self, step: stream_pb2.Step, result: bytes = b"") -> HubFuture[None]:
        return self._unless_over(partial(self.step, step, result))

    def _unless_over(self, write: Callable[[], HubFuture[None]]) -> HubFuture[None]:
        if not self._output.has_ended:
            with contextlib.suppress(CancelledError, PermanentError):
                return write()
        return self.stored
