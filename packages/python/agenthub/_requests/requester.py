"""Matches results and progress to the requests that wait for them."""

import hashlib
import threading
import time
from collections import deque
from concurrent.futures import CancelledError, Future, wait
from dataclasses import dataclass, field
from functools import partial

import grpc

from agenthub._base.abort import current_abort
from agenthub._base.errors import HubError, RetryLater
from agenthub._base.futures import HubFuture, on_done, running_future
from agenthub._base.polling import Polled, Poller
from agenthub._connection.send_queue import Item
from agenthub._connection.session import Session
from agenthub._queries.progress_readers import ProgressReaders
from agenthub._queries.wait_warnings import WaitWarnings
from agenthub._requests.large_results import downloaded, is_auto_upload
from agenthub._requests.progress import LatestProgress
from agenthub._requests.publishing import Publisher
from agenthub._requests.request import OpenRequest
from agenthub._tasks.messages import SUCCESSES, Progress, Result, TaskFailedError
from agenthub._tasks.tracing import Span, Traces
from agenthub.v1 import broker_pb2, task_pb2

# How long the result of an ended task may take to arrive, in seconds.
GRACE_S = 30
# How many requests that got a kept result are remembered.
MAX_REMEMBERED = 10_000
FINAL_STATES = {
    broker_pb2.TASK_STATE_SUCCEEDED,
    broker_pb2.TASK_STATE_FAILED,
    broker_pb2.TASK_STATE_CANCELLED,
    broker_pb2.TASK_STATE_EXPIRED,
    broker_pb2.TASK_STATE_DEAD,
    broker_pb2.TASK_STATE_FINISHED,
}

# A mailbox and a task id.
Key = tuple[str, str]


@dataclass(eq=False, slots=True)
class Pending:
    """A published task whose result has not arrived."""

    key: Key
    keep_result: bool
    is_subtask: bool = False
    # The requests that wait for it, each with its span. Empty if all were cancelled. The key is the request's `id()`,
    # because hashing the request of a sub-task shows that its handler awaits it.
    requests: dict[int, tuple[OpenRequest, Span]] = field(default_factory=dict)
    # The checksum of the payload, if the caller has chosen the id. Empty for a sub-task, whose payload may vary.
    checksum: bytes = b""
    # Done when the publish is answered. It is created on demand, because few requests need it.
    published: HubFuture[None] | None = None
    # Why the publish has failed.
    refusal: Exception | None = None
    accepted: bool = False
    # Whether this session has created the task, so that the broker will push the result here.
    awaits_push: bool = False
    progress: LatestProgress = field(default_factory=LatestProgress)
    # Whether a request has `on_question`, or leaves the questions to the root of its tree.
    answers_questions: bool = False
    # When the task was last checked or, before that, requested; and the seconds from then until the next check.
    checked_at: float = field(default_factory=time.monotonic)
    check_interval_s: float = field(default_factory=lambda: GRACE_S / 6)
    # Why no result will arrive, according to the last check. An import may bring back a missing task, which then ends.
    why_missing: str = ""

    @property
    def is_tentative(self) -> bool:
        """Until the broker has accepted the task, a result with its id may be that of another task."""
        return bool(self.checksum) and not self.accepted

    def may_be_outdated(self, result: task_pb2.Result) -> bool:
        """A failure may have waited in the reply mailbox while its dead letter was replayed."""
        is_repeated = self.keep_result and not self.is_subtask and not self.awaits_push
        return is_repeated and result.outcome in (task_pb2.OUTCOME_FAILED, task_pb2.OUTCOME_EXPIRED)


class Requester:
    """The requests of one agent. Its state is guarded by the lock of the session."""

    def __init__(
        self,
        session: Session,
        publisher: Publisher,
        traces: Traces,
        agent: str,
        warnings: WaitWarnings,
        readers: ProgressReaders,
    ) -> None:
        self._session = session
        self._link = session.link
        self._lock = session.lock
        self._publisher = publisher
        self._traces = traces
        self._agent = agent
        self._pending: dict[Key, Pending] = {}
        self._poller = Poller()
        # Tasks whose result was polled. It may arrive a second time, by delivery.
        self._kept: deque[Key] = deque(maxlen=MAX_REMEMBERED)
        self._warnings = warnings
        self._readers = readers

    def start(self) -> None:
        """Starts the thread that detects lost results, and warns about waits."""
        threading.Thread(target=self._detect_lost_results, daemon=True).start()

    def submit(self, task: task_pb2.Task, request: OpenRequest) -> Pending:
        """Publishes the task, unless another request waits for it already, and completes `request` with its result."""
        id_is_generated = not task.id
        task.id, task.requester = task.id or self._publisher.new_id(task.to), self._agent
        key = task.to, task.id
        span = self._traces.request(task)
        request.sent_over(self._link)
        checksum = b"" if id_is_generated or task.HasField("parent") else checksum_of(task)
        with self._link.mutex:
            pending = self._pending.get(key)
            if pending and pending.requests and checksum and pending.checksum not in (checksum, b""):
                pending = Pending(key, task.keep_result, requests={id(request): (request, span)})
                pending.refusal = id_conflict(task)
                self._end(pending, pending.refusal)
            elif pending and pending.requests:
                pending.requests[id(request)] = request, span
                if pending.accepted:
                    request.accept(duplicate=True)
                if pending.progress.report:
                    request.report(Progress(pending.progress.report))
            else:
                requests = {id(request): (request, span)}
                pending = Pending(key, task.keep_result, task.HasField("parent"), requests, checksum)
                self._pending[key] = pending
                with span.activate():
                    self._publisher.send(task, partial(self._published, pending), id_is_generated)
        on_done(request, partial(self._forget, pending))
        if aborted := current_abort.get():
            aborted.cancels(request)
        return pending

    def when_published(self, pending: Pending) -> HubFuture[None]:
        """Done when the broker has accepted the task. Raises the refusal."""
        with self._lock:
            if not pending.published:
                pending.published = running_future()
                if pending.accepted or pending.refusal:
                    resolve(pending.published, pending.refusal)
            return pending.published

    def complete_at_once(self, result: task_pb2.Result) -> bool:
        """Completes the requests for a result, if there are any and none has a callback or span that may block.

        Returns False if the result is left to `answered`. Called with the lock held.
        """
        pending = self._pending.get((result.to, result.task_id))
        if not pending or not result.outcome or self._traces.records_spans or pending.may_be_outdated(result):
            return False
        if pending.is_tentative or any(request.may_block for request, _ in pending.requests.values()):
            return False
        self._end(pending, Result(result, self._link))
        return True

    def answered(self, result: Result, attempt: int) -> None:
        """Handles a delivery of the agent's reply mailbox."""
        key = result.to, result.task_id
        while (pending := self._pending.get(key)) and pending.is_tentative:
            if wait([self.when_published(pending)], GRACE_S / 2).not_done:
                raise RetryLater(1, "the request for the result is not acknowledged yet")
        if pending is None and key not in self._kept:
            # Another program of this agent may wait for the result, or this one may request it again. In that case it
            # must be redelivered before `_detect_lost_results` fails the request.
            raise RetryLater(min(2**attempt, GRACE_S / 2), "this session has not requested the result")
        if pending and pending.may_be_outdated(result.fields) and self._was_replayed(pending):
            return
        # A result without an outcome is an interim status from an agent of the event bus.
        if pending and result.outcome != "unspecified":
            self._end(pending, result)

    def progressed(self, progress: task_pb2.Progress) -> None:
        """Takes a report that the broker has pushed."""
        if pending := self._pending.get((progress.to, progress.task_id)):
            self._report(pending, progress, polled=False)

    def fail_all(self, error: Exception) -> None:
        """Ends all requests, because the session is over."""
        for pending in list(self._pending.values()):
            self._end(pending, error)

    def _published(self, pending: Pending, item: Item) -> None:
        pending.accepted, pending.refusal = not item.error, item.error
        if pending.published:
            resolve(pending.published, item.error)
        if item.error:
            self._end(pending, item.error)
            return
        pending.awaits_push = item.duplicate is False
        for request, _ in pending.requests.values():
            request.accept(item.duplicate)
        self._cancel_if_abandoned(pending)
        if not pending.awaits_push:
            # The broker pushes progress and the result only to the session that published the id first.
            self._start_polling(pending)

    def _forget(self, pending: Pending, request: Future[Result]) -> None:
        """A request that is done and still listed was cancelled, or its `on_question` has failed."""
        if id(request) not in pending.requests:
            return
        with self._lock:
            if listed := pending.requests.pop(id(request), None):
                _, span = listed
                span.end(CancelledError() if request.cancelled() else request.exception())
                self._cancel_if_abandoned(pending)

    def _cancel_if_abandoned(self, pending: Pending) -> None:
        # A task with a kept result may be requested again, so it must not be cancelled.
        is_wanted = pending.requests or pending.keep_result
        if not is_wanted and pending.accepted and self._pending.get(pending.key) is pending:
            self._session.cancel(*pending.key)

    def _report(self, pending: Pending, progress: task_pb2.Progress, *, polled: bool) -> bool:
        with self._lock:
            if is_new := pending.progress.accept(progress, polled=polled):
                for request, _ in pending.requests.values():
                    request.report(Progress(progress))
            return is_new

    def _end(self, pending: Pending, outcome: Result | BaseException) -> None:
        with self._lock:
            if self._pending.get(pending.key) is pending:
                del self._pending[pending.key]
            requests, pending.requests = pending.requests, {}
        if isinstance(outcome, Result) and outcome.fields.outcome not in SUCCESSES:
            outcome = TaskFailedError(outcome)
        for request, span in requests.values():
            if isinstance(outcome, Result):
                span.answered(outcome)
            span.end(outcome if isinstance(outcome, BaseException) else None)
            if isinstance(outcome, Result) and (request.validate or is_auto_upload(outcome.fields)):
                request.begin_download()
                threading.Thread(target=self._finish, args=[request, outcome], daemon=True).start()
            else:
                request.end(outcome)

    def _finish(self, request: OpenRequest, result: Result) -> None:
        """Runs in its own thread, because a download or the program's validators may block."""
        try:
            whole = downloaded(result, self._link) if is_auto_upload(result.fields) else result
            request.end(request.validate(whole) if request.validate else whole)
        except Exception as error:  # noqa: BLE001 - the request raises it.
            request.end(error)

    def _poll(self, pending: Pending) -> Polled:
        """Looks the task up. If possible, the next lookup follows a wait at the broker instead of a timer."""
        if not pending.requests:
            return Polled.FINISHED
        before = pending.progress.report
        found = self._look_up(pending)
        is_unfinished = isinstance(found, broker_pb2.TaskView) and found.state not in FINAL_STATES
        if is_unfinished and self._wait_at_broker(pending):
            return Polled.FINISHED
        return Polled.UNCHANGED if pending.progress.report is before else Polled.CHANGED

    def _start_polling(self, pending: Pending) -> None:
        if pending.requests:
            self._poller.add(partial(self._poll, pending))

    def _wait_at_broker(self, pending: Pending) -> bool:
        return self._readers.start(
            *pending.key,
            on_progress=partial(self._report, pending, polled=True),
            is_wanted=lambda: bool(pending.requests),
            on_end=partial(self._start_polling, pending),
        )

    def _detect_lost_results(self) -> None:
        """Fails requests whose result is lost: a result is delivered only once, and an in-memory broker loses its tasks
        on a restart.
        """
        while not self._link.terminated.wait(GRACE_S / 30):
            now = time.monotonic()
            for pending in list(self._pending.values()):
                if pending.accepted and now >= pending.checked_at + pending.check_interval_s:
                    self._check(pending)

    def _check(self, pending: Pending) -> None:
        why = self._diagnose(pending)
        if why and why == pending.why_missing:
            mailbox, task_id = pending.key
            self._end(pending, RuntimeError(f"task {task_id} for {mailbox} {why}"))
        pending.why_missing, pending.checked_at = why, time.monotonic()
        pending.check_interval_s = GRACE_S if why else min(2 * pending.check_interval_s, GRACE_S)

    def _diagnose(self, pending: Pending) -> str:
        """Why no result will arrive, unless it is already in flight; otherwise ''."""
        found = self._look_up(pending)
        if isinstance(found, grpc.StatusCode):
            return "is lost: request it again" if found == grpc.StatusCode.NOT_FOUND else ""
        mailbox, _ = pending.key
        if pending.requests:
            self._warnings.report("request", mailbox, found, pending.answers_questions)
        if found.state not in FINAL_STATES:
            return ""
        advice = (
            "use a new id only if the task may run again"
            if pending.keep_result
            else "set keep_result on requests that you may repeat, because a new id runs the task again"
        )
        return f"has ended, and its result is not kept: {advice}"

    def _look_up(self, pending: Pending) -> broker_pb2.TaskView | grpc.StatusCode:
        """Passes on the task's progress and kept result. Returns the task, or why it could not be read."""
        found = self._get_task(pending, include_result=True)
        if isinstance(found, grpc.StatusCode):
            return found
        if found.task.HasField("progress"):
            self._report(pending, found.task.progress, polled=True)
        if pending.awaits_push and found.task.state == broker_pb2.TASK_STATE_DEAD:
            # A dead letter's stored result lacks the payload of the pushed one, so wait for the push until the next
            # lookup.
            pending.awaits_push = False
        elif found.HasField("result"):
            self._kept.append(pending.key)
            self._end(pending, Result(found.result, self._link))
        return found.task

    def _was_replayed(self, pending: Pending) -> bool:
        found = self._get_task(pending, include_result=False)
        if isinstance(found, grpc.StatusCode):
            return False
        return found.task.state == broker_pb2.TASK_STATE_SUCCEEDED or found.task.state not in FINAL_STATES

    def _get_task(self, pending: Pending, *, include_result: bool) -> broker_pb2.GetTaskResponse | grpc.StatusCode:
        mailbox, task_id = pending.key
        query = broker_pb2.GetTaskRequest(mailbox=mailbox, task_id=task_id, include_result=include_result)
        try:
            found: broker_pb2.GetTaskResponse
            found = self._link.broker.GetTask(query, metadata=self._link.metadata, timeout=10)
        except grpc.RpcError as error:
            return error.code()
        except ValueError:  # There is no connection now.
            return grpc.StatusCode.UNAVAILABLE
        return found


def checksum_of(task: task_pb2.Task) -> bytes:
    return task.payload_ref.sha256 or hashlib.sha256(task.payload).digest()


def id_conflict(task: task_pb2.Task) -> HubError:
    message = (
        f"task {task.id} in {task.to} has another payload, so nothing was published; give this task an id of its own"
    )
    return HubError(message, grpc.StatusCode.ALREADY_EXISTS, "task.id")


def resolve(future: HubFuture[None], error: Exception | None) -> None:
    if error:
        future.set_exception(error)
    else:
        future.set_result(None)
