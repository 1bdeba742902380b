"""Creates the sub-tasks of one delivery."""

from collections.abc import Iterator
from concurrent.futures import CancelledError, Future
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from typing import Any

from agenthub._base.abort import Aborted, current_abort
from agenthub._base.errors import HubError, Suspended, late_call
from agenthub._base.futures import HubFuture, on_done
from agenthub._payloads.unset import omit_nulls
from agenthub._payloads.upload import Upload
from agenthub._requests.publishing import PublishAck, PublishFuture
from agenthub._requests.questions import OnQuestion
from agenthub._requests.request import OnProgress, ProgressCallback, Request
from agenthub._requests.sender import Sender
from agenthub._requests.task_upload import DelayedTask, TaskUpload, copy_outcome
from agenthub._steps.mistakes import NOT_AWAITED, SHARED_KEY, UNOBSERVED_FAILURE, Mistake
from agenthub._steps.order import Kind
from agenthub._steps.warnings import describe_call
from agenthub._tasks.contracts import Validate
from agenthub._tasks.tracing import Span
from agenthub._workers.output import READY
from agenthub._workers.slot import Slot
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.outcomes import shortened
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.scope import Scope
from agenthub._workers.steps.subtask_call import SubtaskCall
from agenthub._workers.subtask_ids import SubtaskIds, conflicts
from agenthub._workers.subtask_request import SubtaskAck, SubtaskRequest
from agenthub.v1 import session_pb2, task_pb2

# See `TaskParent.key`. The id derives from the whole key.
MAX_SHOWN_KEY_BYTES = 256
# The feature level of `TaskParent.duplicate_only`.
DUPLICATE_ONLY_LEVEL = 7


class Subtasks:
    """The sub-tasks of a running handler. The lock of the session guards its state."""

    def __init__(
        self, sender: Sender, delivery: session_pb2.Delivery, aborted: Aborted, slot: Slot, span: Span
    ) -> None:
        self._sender = sender
        self._lock = sender.session.lock
        self._parent = task_pb2.TaskParent(mailbox=delivery.task.to, id=delivery.task.id)
        self._ids = SubtaskIds(delivery)
        self._aborted = aborted
        self.slot = slot
        self._span = span
        self._is_retry = delivery.attempt > 1
        continuation = delivery.task.continuation
        self._may_have_run = self._is_retry or continuation.HasField("journal") or continuation.redelivered
        # In a retry: whether each sub-task existed before this attempt, by id.
        self._existed: dict[str, bool] = {}
        self._requests: dict[SubtaskCall, SubtaskRequest] = {}
        # The calls whose futures the handler has not used yet. An accepted publish needs no attention.
        self._unobserved: dict[SubtaskCall, None] = {}
        self._awaited_ids: set[str] = set()
        self._unanswered_publishes = 0
        self._has_ended = False
        aborted.on_set(self._abort)

    def request(
        self,
        run: Run,
        child: task_pb2.Task,
        payload: object,
        key: str,
        on_progress: OnProgress | None,
        on_question: OnQuestion | None,
        validate: Validate | None = None,
    ) -> Request:
        """Publishes the child, and gives up the slot until the request has ended."""
        threads = self._sender.threads
        child.parent.answers_questions = on_question is not None
        child.parent.private_id = True
        has_callbacks = on_progress is not None or on_question is not None
        with (
            self._sending(run, "request", child, payload, key) as (ordered, delay),
            ordered.capturing_callbacks(share_ids=on_progress is not None) if has_callbacks else nullcontext(),
        ):
            callback = None if on_progress is None else ProgressCallback(on_progress, threads)
            existed_before = partial(self._existed_before, child) if self._is_retry else None
            request = SubtaskRequest(ordered, self.slot, self._lock, threads, callback, existed_before)
            request.validate = validate
            if error := ordered.recorded_error():
                request.accepted = ordered.call.has_failed = True
                request.end(error)
                return request
            if isinstance(delay, TaskUpload):
                delay = replace(delay, is_cancelled=lambda: request.done() or self._aborted.is_set())
            published = self._sender.request_subtask(child, request, on_question, delay)
            on_done(published, lambda _: ordered.note_answer(published.exception()))
            self._hold_settlement(published)
            on_done(published, lambda _: ordered.accept(child))
            with self._lock:
                request.begin_wait()
                self._requests[ordered] = request
                on_done(request, lambda _: self._requests.pop(ordered, None))
                # Another thread may have ended the handler in the meantime.
                if self._has_ended:
                    request.cancel()
        return request

    def publish(self, run: Run, child: task_pb2.Task, payload: object, key: str) -> HubFuture[PublishAck]:
        """Publishes the child, and gives up the slot only while a refusal is retried."""
        sender = self._sender
        if child.keep_result:
            # The broker keeps a result only for a requester.
            child.requester = child.requester or sender.agent
        with self._sending(run, "publish", child, payload, key) as (ordered, delay):
            ack = delay.then(partial(self._publish, child)) if delay else self._publish(child)
            on_done(ack, partial(self._published, ordered, child))
            self._hold_settlement(ack)
        return SubtaskAck(ordered, sender.session.link, sender.threads, sender.publisher.guard(ack, child))

    def end(self) -> bool:
        """Refuses further sub-tasks, and ends the pending requests. Returns whether `finish` would block."""
        with self._lock:
            self._has_ended = True
            self.slot.close()
            requests = list(self._requests.values())
        for request in requests:
            # The result is kept, so this does not cancel the sub-task.
            request.cancel()
        return self._unanswered_publishes > 0 or bool(self._unobserved)

    def finish(self) -> None:
        """Like `end`, but waits for the answers to all publishes: the broker refuses the children of a settled task."""
        self.end()
        with self._lock:
            self._lock.wait_for(lambda: not self._unanswered_publishes or self._aborted.is_set())

    def loose_ends(self) -> list[Mistake]:
        """Called when the handler has returned, and all publishes are answered."""
        cure = "await it, call its result(), or cancel it"
        with self._lock:
            return [
                each.call.mistake(UNOBSERVED_FAILURE if each.call.has_failed else NOT_AWAITED, cure=cure)
                for each in self._unobserved
                if each.call.name not in self._awaited_ids
                and not each.is_skipped
                and (each.call.has_failed or (each.call.kind == "request" and not each.is_detached))
            ]

    def awaited(self, root: Scope) -> list[Call]:
        """The requests that the handler awaits, or none if it has other running calls. Called with the lock held."""
        requests = [
            each for each, request in list(self._requests.items()) if each.call.has_started and request.is_awaited
        ]
        for scope in root.with_inner():
            for call in scope.pending():
                if call.blocked or call.is_subtask:
                    continue
                body = scope.inner.get(call.id)
                if not body or not any(each.is_inside(body) for each in requests):
                    return []
        return [each.call for each in requests]

    @contextmanager
    def _sending(
        self, run: Run, kind: Kind, child: task_pb2.Task, payload: object, key: str
    ) -> Iterator[tuple[SubtaskCall, TaskUpload | DelayedTask | None]]:
        """Gives the child its id and parent. The block has the handler's abort signal and span, in any thread.

        The id of a child with an Upload derives from its checksum, so the upload that the block gets assigns it.
        """
        scope, sender = run.call_scope(), self._sender
        if scope.on_use:
            scope.on_use()
        child.parent.MergeFrom(self._parent)
        child.parent.has_key, child.parent.key = bool(key), shortened(key, MAX_SHOWN_KEY_BYTES)
        if key and not isinstance(payload, Upload):
            self._check_key(run, scope, kind, child, key)
        with self._lock:
            if self._has_ended:
                raise RuntimeError(late_call(describe_call(kind, child.to), self._parent.id))
            if self._aborted.is_set():
                raise CancelledError("the task was aborted")
            if scope.id and scope.has_ended:
                raise run.refusal(scope, (kind, child.to), CancelledError)
            if run.unwinding:
                raise Suspended
            scope.check_not_postponed()
            scope.prepare()
            if not isinstance(payload, Upload):
                self._assign_id(child, key, scope)
            name = child.id or (self._ids.next(child, key, scope.id) if key else child.to)
            ordered = SubtaskCall(run, scope, kind, name, child, key)
            self._unobserved[ordered], ordered.on_observed = None, self._observed
            stored = run.recorder.stored
            self._unanswered_publishes += 1
        omit_nulls(child)
        may_send = stored if isinstance(payload, Upload) else ordered.admit(stored)

        def uploaded() -> None:
            self._assign_id(child, key, scope)
            if key and not child.parent.duplicate_only:
                self._check_key(run, scope, kind, child, key)
            ordered.admit(stored).result()

        def is_needless() -> bool:
            # Only its checksum shows whether a second upload with the key is a mistake.
            may_exist = bool(key) and self._may_have_run and name not in scope.keyed_subtasks
            child.parent.duplicate_only = may_exist and self._exists(child, name)
            return child.parent.duplicate_only

        delay: TaskUpload | DelayedTask | None = None
        if isinstance(payload, Upload):
            delay = TaskUpload(
                sender.session, sender.threads, child, payload, self._aborted.is_set, uploaded, is_needless
            )
        elif may_send is not READY:
            delay = DelayedTask(child, may_send)
        # In the handler's own context, a span that the handler has started stays current.
        traced = nullcontext() if current_abort.get() is self._aborted else self._span.activate()
        token = current_abort.set(self._aborted)
        try:
            with traced:
                yield ordered, delay
        except BaseException as error:
            ordered.observe()
            ordered.end(error, lambda: None)
            raise
        finally:
            current_abort.reset(token)
            self._count_publishes(-1)

    def _exists(self, child: task_pb2.Task, child_id: str) -> bool:
        """Blocks until the broker has said whether the child is a duplicate, which needs no payload."""
        if self._sender.session.link.cluster_level < DUPLICATE_ONLY_LEVEL:
            return False
        probe = task_pb2.Task()
        probe.CopyFrom(child)
        # A request changes nothing in the tree, while a publish lets the child outlive its parent.
        probe.id, probe.parent.duplicate_only, probe.parent.private_id = child_id, True, True
        probe.keep_result = False
        try:
            self._sender.publisher.publish(probe).result()
        except HubError:
            return False
        return True

    def _assign_id(self, child: task_pb2.Task, key: str, scope: Scope) -> None:
        with self._lock:
            child.id = self._ids.next(child, key, scope.id, scope.subtask_counts)

    def _check_key(self, run: Run, scope: Scope, kind: Kind, child: task_pb2.Task, key: str) -> None:
        """Call it without the lock. Raises, or holds the task, if another sub-task has the key."""
        with self._lock:
            scope.prepare()
            if not conflicts(scope.keyed_subtasks, self._ids.next(child, key, scope.id), child):
                return
            is_recorded = scope.is_replaying or scope.is_behind
        run.refuse(Mistake(SHARED_KEY.format(mailbox=child.to, key=key), is_recorded))

    def _observed(self, ordered: SubtaskCall) -> None:
        self._unobserved.pop(ordered, None)
        if ordered.call.kind == "request":
            self._awaited_ids.add(ordered.call.name)

    def _publish(self, child: task_pb2.Task) -> HubFuture[PublishAck]:
        """After a temporary refusal, the future is done only when the handler has a slot again."""
        future = PublishFuture(self._sender.session.link)
        was_refused = False

        def refused() -> None:
            # The tasks that fill the mailbox may need this handler's slot.
            nonlocal was_refused
            was_refused = True
            self.slot.wait_for_room(future)

        def answered(ack: Future[PublishAck]) -> None:
            with self._lock:
                may_continue = self.slot.end_wait(future) if was_refused else READY
            on_done(may_continue, lambda _: copy_outcome(future, ack))

        ack = self._sender.publisher.publish(child, on_retry=refused)
        on_done(ack, answered)
        return future

    def _published(self, ordered: SubtaskCall, child: task_pb2.Task, ack: Future[PublishAck]) -> None:
        error = ack.exception()
        ordered.note_answer(error, None if error else ack.result().duplicate)
        if not error:
            with self._lock:
                self._unobserved.pop(ordered, None)
        if self._is_retry and not error:
            self._existed_before(child, ack.result().duplicate)

    def _existed_before(self, child: task_pb2.Task, duplicate: bool | None) -> bool:
        """Whether an earlier attempt has created the child. Called for each of its acks, of which the first decides."""
        return self._existed.setdefault(child.id, duplicate is True)

    def _hold_settlement(self, published: HubFuture[Any]) -> None:
        self._count_publishes(1)
        on_done(published, lambda _: self._count_publishes(-1))

    def _count_publishes(self, change: int) -> None:
        with self._lock:
            self._unanswered_publishes += change
            if self._has_ended:
                self._lock.notify_all()

    def _abort(self) -> None:
        with self._lock:
            self.slot.close()
            self._lock.notify_all()
