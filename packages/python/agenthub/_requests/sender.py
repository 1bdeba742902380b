"""Publishes, requests, streams and cancels the tasks of one hub, with or without an upload."""

import asyncio
from collections.abc import Callable
from functools import partial

from agenthub._base.abort import current_abort
from agenthub._base.enums import CancelOutcome
from agenthub._base.futures import HubFuture, on_done
from agenthub._base.logs import log
from agenthub._base.threads import Threads
from agenthub._connection.greenlets import require_real_threads
from agenthub._connection.session import Session
from agenthub._payloads.upload import Upload
from agenthub._queries.progress_readers import ProgressReaders
from agenthub._queries.reader_pool import ReaderPool
from agenthub._queries.stream import Stream
from agenthub._queries.wait_warnings import WaitWarnings
from agenthub._requests.publishing import PublishAck, Publisher
from agenthub._requests.questions import OnQuestion, QuestionCallback
from agenthub._requests.request import OnProgress, OpenRequest, ProgressCallback, Request
from agenthub._requests.requester import Pending, Requester
from agenthub._requests.task_upload import DelayedTask, TaskUpload
from agenthub._tasks.contracts import Validate
from agenthub._tasks.tracing import Traces
from agenthub.v1 import task_pb2


class Sender:
    """The sending half of a hub, which handlers also use for their sub-tasks.

    `read_replies` starts to read the agent's results. It is called before the first request, with the lock held.
    """

    def __init__(self, session: Session, traces: Traces, agent: str, read_replies: Callable[[], None]) -> None:
        self.session = session
        self.agent = agent
        self.threads = Threads()
        self.publisher = Publisher(session, traces)
        warnings = WaitWarnings(session.link)
        self.readers = ReaderPool(session.link, warnings)
        self.requester = Requester(session, self.publisher, traces, agent, warnings, ProgressReaders(self.readers))
        self.loop: asyncio.AbstractEventLoop | None = None
        """The event loop of the hub's async handlers, which no wait for a result may block."""
        self._read_replies = read_replies
        self._reads_replies = False
        self._has_warned_of_requester = False
        # The tasks that are being uploaded, by mailbox and id.
        self._uploads: dict[tuple[str, str], TaskUpload] = {}

    def publish(self, task: task_pb2.Task, payload: object) -> HubFuture[PublishAck]:
        if isinstance(payload, Upload):
            published = self._track_upload(task, payload).then(partial(self.publisher.publish, task))
        else:
            published = self.publisher.publish(task)
        return self.publisher.guard(published, task)

    def request(
        self,
        task: task_pb2.Task,
        payload: object,
        on_progress: OnProgress | None,
        on_question: OnQuestion | None,
        validate: Validate | None = None,
    ) -> Request:
        self.session.link.check_process()
        request = OpenRequest(None if on_progress is None else ProgressCallback(on_progress, self.threads))
        request.validate = validate
        questions = self._prepare(task, request, on_question)
        if isinstance(payload, Upload):
            self._submit_after(self._track_upload(task, payload, request.done), request, questions)
        else:
            self._submit(task, request, questions)
        return request

    def request_subtask(
        self,
        task: task_pb2.Task,
        request: OpenRequest,
        on_question: OnQuestion | None,
        upload: TaskUpload | DelayedTask | None,
    ) -> HubFuture[None]:
        """The future is done when the broker has answered the publish."""
        questions = self._prepare(task, request, on_question)
        if upload:
            return self._submit_after(upload, request, questions)
        return self.requester.when_published(self._submit(task, request, questions))

    def stream(self, task: task_pb2.Task, payload: object, progress: bool, validate: Validate | None) -> Stream:
        require_real_threads("a stream")
        id_is_generated = not task.id
        task.id, task.requester = task.id or self.publisher.new_id(task.to), task.requester or self.agent
        task.retain = task.no_reply = True
        publish = partial(self.publisher.publish, task, id_is_generated=id_is_generated)
        published = self._track_upload(task, payload).then(publish) if isinstance(payload, Upload) else publish()
        self.publisher.guard(published, task)
        if (aborted := current_abort.get()) and not task.keep_result:
            aborted.on_set(partial(self._cancel_when_published, task.to, task.id, published))
        return Stream(
            self.readers, self.loop, task.to, task.id, published=published, progress=progress, validate=validate
        )

    def cancel(self, mailbox: str, task_id: str) -> HubFuture[CancelOutcome]:
        cancel_at_broker = partial(self.session.cancel, mailbox, task_id)
        upload = self._uploads.get((mailbox, task_id))
        return upload.cancel(cancel_at_broker) if upload else cancel_at_broker()

    def end(self, error: Exception) -> None:
        """Fails all requests and streams, because the session has ended."""
        self.requester.fail_all(error)
        self.readers.close()

    def _prepare(
        self, task: task_pb2.Task, request: OpenRequest, on_question: OnQuestion | None
    ) -> QuestionCallback | None:
        """The part of a request that needs the caller's event loop."""
        if task.requester not in ("", self.agent) and not self._has_warned_of_requester:
            self._has_warned_of_requester = True
            log.warning(
                "a request for %s ignores requester=%s, because its result goes to the hub's agent: "
                "use `publish`, or pass that name as the hub's `agent`",
                task.to,
                repr(task.requester),
            )
        questions = (
            None if on_question is None else QuestionCallback(on_question, self.session.link, self.threads, task)
        )
        needs_loop = request.has_async_callback or (questions and questions.is_async)
        request.loop = asyncio.get_running_loop() if needs_loop else self.loop
        return questions

    def _submit(self, task: task_pb2.Task, request: OpenRequest, questions: QuestionCallback | None) -> Pending:
        if not self._reads_replies:
            self._start_reading_replies()
        pending = self.requester.submit(task, request)
        # The question of a sub-task appears at its root.
        pending.answers_questions |= bool(questions) or (task.parent.private_id and not task.parent.detached)
        if questions:
            questions.start(request, self.readers, self.requester.when_published(pending))
        return pending

    def _submit_after(
        self, upload: TaskUpload | DelayedTask, request: OpenRequest, questions: QuestionCallback | None
    ) -> HubFuture[None]:
        if aborted := current_abort.get():
            aborted.cancels(request)
        published = upload.then(lambda: self.requester.when_published(self._submit(upload.task, request, questions)))
        on_done(published, lambda done: request.end(error) if (error := done.exception()) else None)
        return published

    def _start_reading_replies(self) -> None:
        with self.session.lock:
            if not self._reads_replies:
                self._read_replies()
                self._reads_replies = True
                self.requester.start()

    def _track_upload(
        self, task: task_pb2.Task, payload: Upload, is_cancelled: Callable[[], bool] = lambda: False
    ) -> TaskUpload:
        upload = TaskUpload(self.session, self.threads, task, payload, is_cancelled)
        if task.id:
            key = task.to, task.id
            self._uploads[key] = upload
            upload.sending.add_done_callback(lambda _: self._uploads.pop(key, None))
        return upload

    def _cancel_when_published(self, mailbox: str, task_id: str, published: HubFuture[PublishAck]) -> None:
        on_done(published, lambda _: self.cancel(mailbox, task_id))
