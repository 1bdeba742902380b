"""Publishes tasks, and combines the broker's answers into acks."""

import concurrent.futures
import itertools
import random
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from agenthub._base.arguments import PROTOBUF_ERRORS, InvalidArgument
from agenthub._base.errors import HubError, is_unknown_subtask
from agenthub._base.futures import HubFuture, on_done
from agenthub._base.logs import log
from agenthub._connection.link import Link
from agenthub._connection.send_queue import FRAME_BYTES, Item, split
from agenthub._connection.session import Session
from agenthub._connection.shutdown import in_pool_worker
from agenthub._tasks.tracing import Span, Traces
from agenthub.v1 import session_pb2, task_pb2

# How many refusals the error of a `publish_batch` names.
MAX_NAMED_REFUSALS = 100
# How long a worker of a `multiprocessing.Pool` waits for an ack, in seconds. The same as the wait at exit.
POOL_WAIT_S = 15
BATCH_ADVICE = "tasks must be a list of what `task(mailbox, payload)` returns"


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


class PublishFuture(HubFuture[PublishAck]):
    """The future of an ack. It can't be cancelled, and its timeout names the proxy cuts since its creation."""

    def __init__(self, link: Link) -> None:
        super().__init__()
        self._timeout_cause = link.proxy_cuts.watch()
        self.set_running_or_notify_cancel()


class Publisher:
    """Gives tasks their ids and trace context, and sends them through a session."""

    def __init__(self, session: Session, traces: Traces) -> None:
        self._session = session
        self._traces = traces
        # Seeded by the system. `uuid4` makes a system call for each id, which gives up the GIL.
        self._random = random.Random()
        # A publish whose ack a pool worker has stopped waiting for.
        self._overdue: HubFuture[PublishAck] | None = None
        self._has_warned_of_requester = False

    def new_id(self, mailbox: str) -> str:
        """An id for a task that has none, which makes a resend idempotent. It names a partition if one is suggested."""
        # Processes that are restored from one snapshot share the generator's state until they have reconnected.
        generated = f"{self._random.getrandbits(128) ^ time.time_ns():032x}"
        partitions = self._session.link.partitions.get(mailbox)
        partition = next(partitions, None) if partitions else None
        return generated if partition is None else f"{generated}~p{partition}"

    def reseed(self) -> None:
        """Seeds the generator of ids again. Called for each new connection."""
        self._random.seed()

    def publish(
        self,
        task: task_pb2.Task,
        *,
        id_is_generated: bool = False,
        on_retry: Callable[[], None] | None = None,
    ) -> HubFuture[PublishAck]:
        """Publishes one task, and may change it. `id_is_generated` says that its id is not the caller's choice.

        `on_retry` is called after each temporary refusal, with the lock held.
        """
        self._warn_if_not_kept(task)
        is_generated = self._assign_id(task) or id_is_generated
        span = self._traces.publish(task)
        item = item_of(task, span.headers(), None, is_generated)
        item.on_retry = on_retry
        future = self._future_for([item], span)
        with self._session.lock:
            self._session.send_reliably(item)
        return future

    def publish_batch(self, tasks: Iterable[task_pb2.Task]) -> HubFuture[PublishAck]:
        """Publishes copies of any number of tasks. Indexes in the ack are positions in `tasks`."""
        if not isinstance(tasks, Iterable):
            raise InvalidArgument(f"{BATCH_ADVICE}, not {type(tasks).__name__}")
        # Errors of the caller's generator must not be reported as a wrong type.
        given = list(tasks)
        try:
            copies = list(session_pb2.Publish(tasks=given).tasks)
        except PROTOBUF_ERRORS:
            raise InvalidArgument(BATCH_ADVICE) from None
        # Before ids and headers are added, so that the caller can tell which tasks stay together.
        counts = [len(part) for part in split(copies, task_pb2.Task.ByteSize, FRAME_BYTES)]
        for task in copies:
            self._warn_if_not_kept(task)
        generated = [self._assign_id(task) for task in copies]
        span = self._traces.publish_batch(copies)
        headers = span.headers()
        items = [item_of(task, headers, None, each) for task, each in zip(copies, generated, strict=True)]
        if not items:
            # Only the broker's ack has the durability.
            items, counts = [Item("publish", b"")], [1]
        future = self._future_for(items, span)
        remaining = iter(items)
        with self._session.lock:
            for count in counts:
                self._session.send_together(list(itertools.islice(remaining, count)))
        return future

    def send(self, task: task_pb2.Task, on_answer: Callable[[Item], None], id_is_generated: bool) -> None:
        """Like `publish` for a task with an id, but with a callback instead of a future. Called with the lock held."""
        span = self._traces.publish(task)

        def answered(item: Item) -> None:
            span.end(item.error)
            on_answer(item)

        self._session.send_reliably(item_of(task, span.headers(), answered, id_is_generated))

    def guard(self, future: HubFuture[PublishAck], task: task_pb2.Task | None = None) -> HubFuture[PublishAck]:
        """Guards a publish whose caller may ignore the future: logs its failure, and in a pool worker waits for the
        ack. `task` is None for a batch.
        """
        # Only the name, because the future keeps its callbacks, and must not keep the payload.
        name = "a batch" if task is None else f"task {task.id or 'with an upload'} for {task.to}"
        on_done(future, partial(log_publish_failure, name))
        # During an outage, only the first publish of a loop waits.
        must_wait = in_pool_worker() and (not self._overdue or self._overdue.done())
        if must_wait and concurrent.futures.wait([future], POOL_WAIT_S).not_done:
            self._overdue = future
            log.warning("published tasks are not acknowledged yet, and are lost if the pool is terminated")
        return future

    def _warn_if_not_kept(self, task: task_pb2.Task) -> None:
        """The hub's agent is no default: a policy may deny it as a requester, and its mailbox would get the result."""
        if task.keep_result and not task.requester and not self._has_warned_of_requester:
            self._has_warned_of_requester = True
            log.warning(
                "the result of task %s for %s is not kept, because keep_result needs a requester: pass `requester`, "
                "or use `request`",
                task.id,
                task.to,
            )

    def _assign_id(self, task: task_pb2.Task) -> bool:
        """Generates the id if it is missing, and returns whether it was."""
        if is_missing := not task.id:
            task.id = self.new_id(task.to)
        return is_missing

    def _future_for(self, items: list[Item], span: Span) -> HubFuture[PublishAck]:
        """The future that is completed when all items are answered."""
        self._session.link.check_process()
        future = PublishFuture(self._session.link)
        unanswered = len(items)

        def answered(_: Item) -> None:
            nonlocal unanswered
            unanswered -= 1
            if unanswered:
                return
            error = combine_errors(items)
            span.end(error)
            if error:
                future.set_exception(error)
            else:
                future.set_result(combine_acks(items))

        for item in items:
            item.on_answer = answered
        return future


def log_failure(what: str, future: concurrent.futures.Future[Any]) -> None:
    if error := future.exception():
        log.error("%s has failed: %s", what, error)


def log_publish_failure(name: str, future: concurrent.futures.Future[Any]) -> None:
    if (error := future.exception()) and not is_unknown_subtask(error):
        log.error("a publish has failed: %s (%s)", error, name)


def item_of(
    task: task_pb2.Task,
    headers: dict[str, str],
    on_answer: Callable[[Item], None] | None,
    id_is_generated: bool,
) -> Item:
    """A task with a generated id counts as created. For any other, the broker is asked."""
    if headers:
        task.headers.update(headers)
    item = Item("publish", task.SerializeToString(), on_answer)
    item.has_chosen_id = item.checks_duplicate = not id_is_generated
    item.duplicate = False if id_is_generated else None
    return item


def combine_errors(items: Sequence[Item]) -> Exception | None:
    """The first error. A refusal also gets the messages of the other refusals."""
    errors = dict.fromkeys(item.error for item in items if item.error)
    first = next(iter(errors), None)
    if len(errors) < 2 or not isinstance(first, HubError):
        return first
    messages = dict.fromkeys(map(str, errors))
    return HubError("; ".join(itertools.islice(messages, MAX_NAMED_REFUSALS)), first.code, first.field, first.limit)


def combine_acks(items: Sequence[Item]) -> PublishAck:
    """One ack for accepted tasks, whichever batches have carried them."""
    last = cast(session_pb2.PublishAck, items[-1].ack)
    combined = PublishAck(batch=last.batch, durability=last.durability)
    for index, item in enumerate(items):
        if item.duplicate is not None:
            (combined.duplicates if item.duplicate else combined.created).append(index)
        if item.recipients is not None:
            combined.recipients.add(index=index, count=item.recipients)
    return combined
