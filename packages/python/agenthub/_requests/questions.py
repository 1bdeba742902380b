"""Answers the questions of suspended tasks."""

import asyncio
import contextvars
import inspect
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

import grpc

from agenthub._base.errors import HubError
from agenthub._base.event_loops import running_loop
from agenthub._base.exits import contained, uncontained
from agenthub._base.futures import HubFuture
from agenthub._base.threads import Threads
from agenthub._connection.greenlets import require_real_threads
from agenthub._connection.link import Link
from agenthub._queries import browse
from agenthub._queries.reader import Reader
from agenthub._queries.reader_pool import ReaderPool
from agenthub._requests.open_questions import OpenQuestions, identity_of
from agenthub._requests.request import OpenRequest
from agenthub._tasks.content import encode_content
from agenthub._tasks.events import QuestionEvent
from agenthub.v1 import broker_pb2, task_pb2

T = TypeVar("T")

OnQuestion = Callable[[QuestionEvent], object]

# When a question is answered although its task still runs, in seconds.
UNSHOWN_S = 0.25


@dataclass(frozen=True)
class InputAck:
    """The broker's acknowledgement of an answer."""

    number: int
    """The event number of the input."""
    duplicate: bool
    """Whether the task already had an input with this id, perhaps from a retry within the same call."""


def send_input(link: Link, request: broker_pb2.SendInputRequest) -> InputAck:
    """Blocks until the input is stored. The request must have an input id, which makes the retries idempotent."""
    # For a very large answer, the broker would name only the limit of a gRPC message.
    if 0 < (limit := link.limits.chunk_bytes) < (size := request.content.ByteSize()):
        message = f"the answer has {size} bytes; at most {limit} are accepted (limits.chunkBytes)"
        raise HubError(message, grpc.StatusCode.RESOURCE_EXHAUSTED, limit="limits.chunkBytes")
    try:
        response = link.call(lambda: link.broker.SendInput, request)
    except HubError as error:
        if request.question_number or error.field != "question_number":
            raise
        raise HubError(f"{error}; pass the number in the argument `question`", error.code, error.field) from None
    return InputAck(response.number, response.duplicate)


def check_answerer(
    link: Link, mailbox: str, task_id: str, question: QuestionEvent, *, for_end_user: bool = False
) -> broker_pb2.GetTaskResponse:
    """Asks whether the caller may answer a question of the task or of a descendant. Blocks."""
    answerers = question.answerers or ["*"]
    request = broker_pb2.GetTaskRequest(
        mailbox=mailbox, task_id=task_id, answerers=answerers, for_end_user=for_end_user
    )
    try:
        response: broker_pb2.GetTaskResponse = link.call(lambda: link.broker.GetTask, request)
    except HubError as error:
        if error.code != grpc.StatusCode.NOT_FOUND:
            raise
        return broker_pb2.GetTaskResponse()
    return response


class QuestionCallback:
    """Answers the open questions of one request and of its descendants with its `on_question`, one at a time."""

    def __init__(self, function: OnQuestion, link: Link, threads: Threads, task: task_pb2.Task) -> None:
        if not callable(function):
            raise TypeError(f"on_question must be a function, not {type(function).__name__}")
        require_real_threads("on_question")
        self._loop = running_loop()
        self.is_async = inspect.iscoroutinefunction(function)
        if self.is_async and not self._loop:
            raise RuntimeError("an async on_question runs on the event loop: call `request` in a coroutine")
        self._function = function
        self._link = link
        self._threads = threads
        self._task = task
        self._context = contextvars.copy_context()
        self._questions = OpenQuestions()
        self._turn = asyncio.Lock()

    def start(self, request: OpenRequest, pool: ReaderPool, published: Future[Any]) -> None:
        """Reads the events of the task until the request is done. An error ends the request."""
        following = pool.submit(self._follow(request, Reader(pool, self._task.to, self._task.id, 0, published)))
        # Not through the request, for which a callback shows that its handler awaits it.
        HubFuture.add_done_callback(request, lambda _: following.cancel())

    async def _follow(self, request: OpenRequest, reader: Reader) -> None:
        answering: set[asyncio.Task[None]] = set()
        try:
            while page := await reader.read():
                for number, event in enumerate(page.events, page.first_number):
                    if question := self._questions.add(number, event):
                        answering.add(task := asyncio.create_task(self._answer_in_turn(request, question)))
                        task.add_done_callback(answering.discard)
        except Exception as error:  # noqa: BLE001 - the request raises it.
            # A task that has ended without events is not retained.
            if not (isinstance(error, HubError) and error.code == grpc.StatusCode.NOT_FOUND):
                # In a thread, because the request's callbacks must not delay the readers.
                self._threads.run(partial(request.end, error))
        finally:
            reader.close()
            for task in answering:
                task.cancel()

    async def _answer_in_turn(self, request: OpenRequest, question: QuestionEvent) -> None:
        is_unshown = not question.subtask and question.number == question.opened_number
        while True:
            if is_unshown:
                await asyncio.sleep(UNSHOWN_S)
            async with self._turn:
                if not self._questions.may_be_open(question):
                    return
                await self._threads.submit(partial(self._context.run, self._answer, request, question))
            # A running task names only one of its questions at a time.
            if not is_unshown:
                return

    def _answer(self, request: OpenRequest, question: QuestionEvent) -> None:
        try:
            if outlast_outages(request, partial(self._is_open, question)):
                self._questions.note_answer(question)
                if outlast_outages(request, partial(self._may_answer, question)):
                    outlast_outages(request, partial(self._send, question, self._ask(request, question)))
        except BaseException as error:  # noqa: BLE001 - also `sys.exit()` and `job.suspend`; the request raises it.
            request.end(error)

    def _is_open(self, question: QuestionEvent) -> bool:
        """The input of a replayed question may be on the next page, so only the state of the task is conclusive."""
        found = browse.get_task(self._link, broker_pb2.GetTaskRequest(mailbox=self._task.to, task_id=self._task.id))
        asked = (found.question, *found.subtask_questions) if found else ()
        return any(each and identity_of(each) == identity_of(question) for each in asked)

    def _may_answer(self, question: QuestionEvent) -> bool:
        """Raises HubError if the question names nobody else, because the request might wait forever."""
        found = check_answerer(self._link, self._task.to, self._task.id, question)
        if found.answer_refusal:
            raise HubError(found.answer_refusal, grpc.StatusCode.PERMISSION_DENIED, "answerers")
        return found.is_answerer

    def _ask(self, request: OpenRequest, question: QuestionEvent) -> object:
        request.begin_question(question)
        answer = self._function(question)
        if not inspect.iscoroutine(answer):
            return answer
        if not (self._loop and self._loop.is_running()):
            answer.close()
            raise RuntimeError("an async on_question needs the running event loop in which `request` was called")
        asking = asyncio.run_coroutine_threadsafe(contained(lambda: answer), self._loop)
        request.add_done_callback(lambda _: asking.cancel())
        return uncontained(asking)

    def _send(self, question: QuestionEvent, answer: object) -> None:
        # All requesters of the task use the same id, in every SDK, so that only the first answer counts.
        request = broker_pb2.SendInputRequest(
            mailbox=self._task.to,
            task_id=self._task.id,
            input_id=f"question-{question.number}",
            content=encode_content(answer, "answer"),
            question_number=question.number,
        )
        try:
            send_input(self._link, request)
        except HubError as error:
            # The task has ended, or someone else has answered.
            if error.code not in (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.FAILED_PRECONDITION):
                raise


def outlast_outages(request: OpenRequest, call: Callable[[], T]) -> T | None:
    """Repeats a call that has given up on the broker, as long as the request waits. Returns None after that."""
    while not request.done():
        try:
            return call()
        except HubError as error:
            if error.code not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                raise
    return None
