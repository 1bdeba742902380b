"""Publishes tasks in batches, and combines the broker's acks."""

import concurrent.futures
import uuid
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from agenthub.futures import Answer, running_answer
from agenthub.logs import log
from agenthub.session import Session
from agenthub.shutdown import in_pool_worker
from agenthub.tracing import Span, Traces
from agenthub.v1 import session_pb2, task_pb2

# The batch size above which throughput no longer improves.
BATCH_BYTES = 256 * 1024
# How long a worker of a `multiprocessing.Pool` waits for an ack, in seconds. The same as the wait at exit.
POOL_WAIT_S = 15


def is_duplicate(ack: session_pb2.PublishAck, index: int = 0) -> bool | None:
    return True if index in ack.duplicates else False if index in ack.created else None


if TYPE_CHECKING:

    class PublishAck(session_pb2.PublishAck):
        """The broker's acknowledgement: the message of session.proto, with two accessors."""

        @property
        def duplicate(self) -> bool | None:
            """Whether the task of a `publish` was dropped because its id was in use. None if that is unknown."""

        def is_duplicate(self, index: int) -> bool | None:
            """The same for the task at that position of a `publish_batch`."""

else:
    # Generated messages can't be subclassed, and a wrapper would not be accepted where a message is.
    PublishAck = session_pb2.PublishAck
    PublishAck.duplicate = property(is_duplicate)
    PublishAck.is_duplicate = is_duplicate


class Publisher:
    """Gives tasks their ids and trace context, and sends them through a session."""

    def __init__(self, session: Session, durability: str | None, traces: Traces) -> None:
        self._session = session
        self._durability = session_pb2.Publish(
            durability=f"DURABILITY_{durability or 'unspecified'}".upper()
        ).durability
        self._traces = traces
        # A publish whose ack a pool worker has stopped waiting for.
        self._overdue: Answer[PublishAck] | None = None

    def publish(self, task: task_pb2.Task, *, id_is_generated: bool = False, feature: str = "") -> Answer[PublishAck]:
        """Publishes one task. `id_is_generated` says that its id is not the caller's choice.

        With `feature`, the task is not sent to a broker below feature level 3.
        """
        batch = session_pb2.Publish(tasks=[task])
        if not id_is_generated:
            assign_ids(batch)
        return self._send([batch], self._traces.publish(batch.tasks[0]), feature)

    def publish_batch(self, tasks: Iterable[task_pb2.Task]) -> Answer[PublishAck]:
        """Publishes any number of tasks. Indexes in the ack are positions in `tasks`."""
        batches = list(split_batches(tasks))
        for batch in batches:
            assign_ids(batch)
        return self._send(batches, self._traces.publish_batch([task for batch in batches for task in batch.tasks]))

    def guard(self, answer: Answer[PublishAck]) -> Answer[PublishAck]:
        """Guards a publish whose caller may ignore the answer: logs its failure, and in a pool worker waits for the
        ack.
        """
        answer.add_done_callback(partial(log_failure, "a publish"))
        # During an outage, only the first publish of a loop waits.
        must_wait = in_pool_worker() and (not self._overdue or self._overdue.done())
        if must_wait and concurrent.futures.wait([answer], POOL_WAIT_S).not_done:
            self._overdue = answer
            log.warning("published tasks are not acknowledged yet, and are lost if the pool is terminated")
        return answer

    def _send(self, batches: Sequence[session_pb2.Publish], span: Span, feature: str = "") -> Answer[PublishAck]:
        headers = span.headers()
        for batch in batches:
            batch.durability = self._durability
            for task in batch.tasks if headers else ():
                task.headers.update(headers)
        if not feature and any(task.retain for batch in batches for task in batch.tasks):
            feature = "retained tasks"
        acks = [self._session._send_reliably(session_pb2.ClientFrame(publish=[batch]), feature) for batch in batches]
        answer: Answer[PublishAck] = running_answer()
        answer._timeout_cause = self._session._proxy_cuts.watch()

        def done(_: object) -> None:
            with self._session._lock:
                if answer.done() or not all(ack.done() for ack in acks):
                    return
                error = next(filter(None, (ack.exception() for ack in acks)), None)
                span.end(error)
                if error:
                    answer.set_exception(error)
                else:
                    answer.set_result(combine(batches, [ack.result() for ack in acks]))

        for ack in acks:
            ack.add_done_callback(done)
        return answer


def log_failure(what: str, answer: concurrent.futures.Future[Any]) -> None:
    if error := answer.exception():
        log.error("%s has failed: %s", what, error)


def split_batches(tasks: Iterable[task_pb2.Task]) -> Iterator[session_pb2.Publish]:
    """Splits tasks into batches of at most `BATCH_BYTES`. A larger task gets its own batch."""
    batch, size = session_pb2.Publish(), 0
    for each in tasks:
        if batch.tasks and size + each.ByteSize() > BATCH_BYTES:
            yield batch
            batch, size = session_pb2.Publish(), 0
        size += each.ByteSize()
        batch.tasks.append(each)
    yield batch


def assign_ids(batch: session_pb2.Publish) -> None:
    """Generates the missing ids, which make a resend idempotent, and asks for a duplicate check of the others."""
    for index, task in enumerate(batch.tasks):
        if task.id:
            batch.check_duplicates.append(index)
        else:
            task.id = uuid.uuid4().hex


def combine(batches: Sequence[session_pb2.Publish], acks: Sequence[session_pb2.PublishAck]) -> PublishAck:
    """One ack for all batches, in which tasks with generated ids count as created."""
    merged, offset = PublishAck(), 0
    for batch, ack in zip(batches, acks, strict=True):
        merged.batch, merged.durability = ack.batch, ack.durability
        for each in ack.recipients:
            merged.recipients.add(index=offset + each.index, count=each.count)
        generated = set(range(len(batch.tasks))).difference(batch.check_duplicates)
        merged.created.extend(offset + index for index in sorted(generated.union(ack.created)))
        merged.duplicates.extend(offset + index for index in sorted(ack.duplicates))
        offset += len(batch.tasks)
    return merged
