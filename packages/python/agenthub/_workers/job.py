"""The `Job` that a handler receives."""

import contextvars
import functools
import threading
from collections.abc import Callable, Iterable
from typing import Any, NoReturn, ParamSpec, TypeVar, Unpack, cast, overload

from agenthub._base.abort import Aborted, current_abort
from agenthub._base.arguments import checked_seconds, checked_text, invalid
from agenthub._base.errors import PermanentError, StepMisuse, Suspended, late_call
from agenthub._base.futures import HubFuture
from agenthub._base.logs import log
from agenthub._connection.session import Session
from agenthub._payloads.values import encode
from agenthub._requests.publishing import PublishAck
from agenthub._requests.questions import OnQuestion
from agenthub._requests.request import OnProgress, Request, TypedRequest
from agenthub._steps.answerers import Answerers, checked_answerers
from agenthub._steps.warnings import describe_call
from agenthub._tasks.answers import Input
from agenthub._tasks.content import Content
from agenthub._tasks.contracts import Contract, In, Out, Target, validator_of
from agenthub._tasks.cost import check_cost
from agenthub._tasks.fields import CleanupOutcome, TaskFields, cleanup_task, subtask
from agenthub._tasks.messages import Result, Task
from agenthub._workers.contents import check_suspension, checked_content
from agenthub._workers.output import Output, wait_unless_on_loop
from agenthub._workers.step_methods import StepMethods
from agenthub._workers.steps.branches import Branch
from agenthub._workers.steps.run import Run, RunOptions
from agenthub._workers.subtasks import Subtasks
from agenthub.v1 import session_pb2, task_pb2

P = ParamSpec("P")
T = TypeVar("T")


def clamped_percent(percent: float) -> int:
    try:
        return min(max(int(percent), 0), 100)
    except (OverflowError, TypeError, ValueError):
        raise invalid("percent", "a number from 0 to 100", percent) from None


class Job(StepMethods):
    """What a handler can do while it works on a task.

    In a coroutine, await `step`, `ask`, `receive`, `take_inputs` and `sleep`. In a thread, they block and return their
    value, which type checkers know if the job is annotated as `SyncJob`.
    """

    version = 0
    """The option `version` of the worker that has begun the task. Branch on it to keep the old calls for old tasks."""
    # Created on demand, so that a handler without steps does not pay for them.
    _run: Run | None = None
    _run_options: Callable[[Any], RunOptions] | None = None
    _owner: Branch | None = None
    _has_returned = False

    def __init__(
        self,
        session: Session,
        delivery: session_pb2.Delivery,
        aborted: Aborted,
        create_subtasks: Callable[[Output], Subtasks],
    ) -> None:
        self._is_task = not delivery.HasField("result")
        link = session.link
        self.task = Task(delivery.task, link) if self._is_task else cast(Task, Result(delivery.result, link))
        """The task, for a typed handler, whose first argument is the parsed payload. For `Hub.results`, the result."""
        self.attempt: int = delivery.attempt
        """The attempt number, from 1."""
        continuation = delivery.task.continuation
        self.state = Content(continuation.state) if continuation.HasField("state") else None
        """The state that an earlier delivery of the task has saved last, with `save` or `suspend`."""
        self.inputs = tuple(Input(each) for each in continuation.inputs)
        """The answers to all questions of `suspend` so far, oldest first."""
        self._aborted = aborted
        self._has_read_aborted = False
        self._session = session
        self._lease = delivery.lease
        self._output = Output(session, delivery.lease, aborted)
        self._suspension: session_pb2.Suspension | None = None
        # Created on demand, because most handlers have no sub-tasks.
        self._subtasks: Subtasks | None = None
        self._create_subtasks = create_subtasks

    @property
    def aborted(self) -> threading.Event:
        """Set when the task is cancelled, exceeds its time limit or is redelivered. Check it periodically.

        If the handler has read this property, what it returns after an abort is discarded.
        """
        self._has_read_aborted = True
        return self._aborted

    @property
    def given_up(self) -> bool:
        """Whether the task was aborted and the handler has read `aborted`, so that its output may be partial."""
        return self._has_read_aborted and self._aborted.is_set()

    @overload
    def request(
        self,
        mailbox: str,
        payload: object = None,
        *,
        key: str = "",
        detached: bool = False,
        inherit_fairness_key: bool = True,
        on_progress: OnProgress | None = None,
        on_question: OnQuestion | None = None,
        **fields: Unpack[TaskFields],
    ) -> Request: ...

    @overload
    def request(
        self,
        mailbox: Contract[In, Out],
        payload: In,
        *,
        key: str = "",
        detached: bool = False,
        inherit_fairness_key: bool = True,
        on_progress: OnProgress | None = None,
        on_question: OnQuestion | None = None,
        **fields: Unpack[TaskFields],
    ) -> TypedRequest[Out]: ...

    def request(
        self,
        mailbox: Target,
        payload: object = None,
        *,
        key: str = "",
        detached: bool = False,
        inherit_fairness_key: bool = True,
        on_progress: OnProgress | None = None,
        on_question: OnQuestion | None = None,
        **fields: Unpack[TaskFields],
    ) -> Request:
        """Like `Hub.request`, for a sub-task. It inherits this task's conversation, priority, deadline and trace.

        The id derives from the mailbox and `key`, or else from the mailbox, type, encoded payload and the number of
        equal calls before. So a retry of this task gets the kept result. An `id` raises ValueError.

        While any request is pending, the handler has no slot. It takes one again before the last request completes.
        Cancelling a request ends only the wait. The broker cancels the sub-task when this task ends, unless it is
        `detached`.

        A sub-task without a fairness key gets this task's key and weight, unless `inherit_fairness_key` is False. Its
        questions go to `on_question` or, without that, to the readers of the tree's root.
        """
        child = subtask(mailbox, payload, key, detached, self._inherited(fields) if inherit_fairness_key else fields)
        if fields.get("keep_result") is False:
            raise ValueError("keep_result=False: the result of a requested sub-task is always kept, for retries")
        child.keep_result = True
        return self._open_subtasks("request", child.to).request(
            self._open_run(), child, payload, key, on_progress, on_question, validator_of(mailbox)
        )

    @overload
    def publish(
        self,
        mailbox: str,
        payload: object = None,
        *,
        key: str = "",
        detached: bool = False,
        inherit_fairness_key: bool = True,
        **fields: Unpack[TaskFields],
    ) -> HubFuture[PublishAck]: ...

    @overload
    def publish(
        self,
        mailbox: Contract[In, Out],
        payload: In,
        *,
        key: str = "",
        detached: bool = False,
        inherit_fairness_key: bool = True,
        **fields: Unpack[TaskFields],
    ) -> HubFuture[PublishAck]: ...

    def publish(
        self,
        mailbox: Target,
        payload: object = None,
        *,
        key: str = "",
        detached: bool = False,
        inherit_fairness_key: bool = True,
        **fields: Unpack[TaskFields],
    ) -> HubFuture[PublishAck]:
        """Creates a sub-task like `request`, but the future gives the broker's ack.

        The handler gives up its slot only while a temporary refusal is retried.

        This task ends only after the ack. The sub-task continues after this task has succeeded, within its budget and
        deadline. Unless it is `detached`, it is cancelled if this task fails or is cancelled. To request its result
        later with the same key, set `keep_result`. Only then does `requester` default to the hub's agent.
        """
        child = subtask(mailbox, payload, key, detached, self._inherited(fields) if inherit_fairness_key else fields)
        return self._open_subtasks("publish", child.to).publish(self._open_run(), child, payload, key)

    @overload
    def cleanup(
        self,
        mailbox: str,
        payload: object = None,
        *,
        on: Iterable[CleanupOutcome] = ("cancelled", "expired", "failed"),
        key: str = "",
        **fields: Unpack[TaskFields],
    ) -> HubFuture[PublishAck]: ...

    @overload
    def cleanup(
        self,
        mailbox: Contract[In, Out],
        payload: In,
        *,
        on: Iterable[CleanupOutcome] = ("cancelled", "expired", "failed"),
        key: str = "",
        **fields: Unpack[TaskFields],
    ) -> HubFuture[PublishAck]: ...

    def cleanup(
        self,
        mailbox: Target,
        payload: object = None,
        *,
        on: Iterable[CleanupOutcome] = ("cancelled", "expired", "failed"),
        key: str = "",
        **fields: Unpack[TaskFields],
    ) -> HubFuture[PublishAck]:
        """Registers a task that the broker publishes once if this task ends with one of the outcomes in `on`.

        That also works if this task is cancelled or expires while no worker has it. The cleanup is registered when the
        future is done. It is identified like a sub-task, so a later run does not register it again.
        """
        child = cleanup_task(mailbox, payload, on, key, self._inherited(fields))
        return self._open_subtasks("cleanup", child.to).publish(self._open_run(), child, payload, key)

    def emit(self, chunk: object) -> HubFuture[None]:
        """Appends text, bytes or a JSON-serializable value to the output of the task, which `Hub.stream` reads.

        The chunk is buffered. The call waits only while too much output is unacknowledged; in a coroutine, await it.
        Raises PermanentError if the chunk is too large or can't be encoded, and CancelledError after an abort. If the
        broker refuses a chunk, the task fails permanently, whatever the handler does.
        """
        return self._run.emit(chunk) if self._run else self._output.emit(self._encode(chunk, "chunk"))

    def save(self, state: object) -> HubFuture[None]:
        """Replaces the saved state, which later deliveries of the task get as `state`.

        The call waits until the state is durable; in a coroutine, await it. It raises like `emit`.
        """
        if self._run:
            self._run.check_not_suspended()
            self._run.scope().live.check_not_postponed()
            if (hold := self._run.recorder.hold) and self._run.scope() is self._run.root:
                # With a state, the next run would not be checked.
                return wait_unless_on_loop(hold.suspension())
        content = self._encode(state, "state")
        self._begin_journal()
        self._output.has_unrecorded_writes = True
        return self._output.save(content)

    def suspend(self, question: object, state: object = None, *, answerers: Answerers = None) -> NoReturn:
        """Ends the handler, and suspends the task until the question is answered. That uses no attempt.

        Any worker then gets the task again, with `state` and `inputs`. Without a `state`, the saved state stays. The
        call raises `Suspended`; the task is suspended even if the handler catches that and returns. Unlike `ask`,
        it never returns, and the handler must find its position from `state`. `answerers` is as in `ask`.
        """
        if self._has_returned:
            self._output.check_open("suspend()")
        suspension = session_pb2.Suspension(
            question=self._encode(question, "question"), state=None if state is None else self._encode(state, "state")
        )
        if answerers is not None:
            suspension.answerers[:] = checked_answerers(answerers)
        check_suspension(self._session.link, suspension)
        self._begin_journal()
        if self._run:
            self._run.suspend(suspension)
        elif self._suspension is None:
            self._suspension = suspension
        raise Suspended

    def progress(self, percent: float, message: str = "", data: object = None) -> None:
        """Reports progress to the requester. `data` is encoded like a result. Best effort; for output, use `emit`."""
        try:
            payload, content_type = encode(data, "data")
            checked_text(message, "message")
            percent = clamped_percent(percent)
        except (TypeError, ValueError) as error:
            log.warning("a progress report is not sent: %s (task %s)", error, self._aborted.task_id)
            return
        update = session_pb2.ProgressUpdate(
            lease=self._lease, percent=percent, message=message, payload=payload, content_type=content_type
        )
        if (size := update.ByteSize()) > self._session.link.limits.task_bytes:
            # The broker would end the connection.
            log.warning(
                "a progress report of %d bytes is too large, and not sent (task %s)", size, self._aborted.task_id
            )
        else:
            self._session.link.send_frame(progress=[update])

    def report_cost(self, cost: int) -> None:
        """Reports what this delivery has really cost. That replaces the task's estimate when the handler ends.

        Inside a step, it also replaces the step's estimate. It still counts if the task is cancelled or its worker is
        lost. Calls add up, from any thread. Raises ValueError unless `cost` is an integer from 0 to 4,294,967,295.
        """
        check_cost(cost)
        if self._has_returned and self._output.has_ended:
            log.warning("%s", late_call("report_cost()", self._aborted.task_id))
        with self._session.lock:
            self._output.cost.add(cost)
            if self._run:
                self._run.scope().count_cost(cost)
            self._output.has_unrecorded_writes |= not (self._run and self._run.scope().id)

    def extend(self, seconds: float) -> None:
        """Extends the time limit to `seconds` from now, if the task has `max_run_s`."""
        self._session.extend(self._lease, checked_seconds(seconds, "seconds"))

    def bind(self, function: Callable[P, T]) -> Callable[P, T]:
        """Wraps a function for a thread or thread pool, which does not inherit context variables.

        Requests that the function makes are cancelled with this task. Its calls belong to the task's trace, and to the
        current step: `pool.map(job.bind(call_tool), tools)`.
        """
        context = contextvars.copy_context()
        context.run(current_abort.set, self._aborted)
        context.run(job_of_context.set, self)

        @functools.wraps(function)
        def bound(*args: P.args, **kwargs: P.kwargs) -> T:
            # A copy for each call, because only one thread at a time can enter a context.
            return context.copy().run(function, *args, **kwargs)

        return bound

    def _begin_journal(self) -> None:
        """Writes the version and the buffered records, if there are any, because a state may depend on them."""
        if self.version or self._run:
            recorder = self._open_run().recorder
            with self._session.lock:
                recorder.begin_call(is_subtask=True)

    def _open_subtasks(self, method: str, mailbox: str) -> Subtasks:
        if not self._is_task:
            raise PermanentError("a handler of results has no task to be the parent: use the hub instead of the job")
        self._session.link.check_process()
        if self._run:
            self._run.check_not_suspended()
        with self._session.lock:
            if self._output.has_ended:
                raise RuntimeError(late_call(describe_call(method, mailbox), self._aborted.task_id))
            return self._lazy_subtasks()

    def _lazy_subtasks(self) -> Subtasks:
        self._subtasks = self._subtasks or self._create_subtasks(self._output)
        return self._subtasks

    def _open_run(self) -> Run:
        if self._run:
            self._session.link.check_process()
            return self._run
        if not self._is_task:
            raise StepMisuse("a handler of results has no task to record steps in")
        if not self._run_options:
            raise RuntimeError("only a job that a worker has created can record steps")
        self._session.link.check_process()
        with self._session.lock:
            if not self._run:
                delivered = self.task, self.state, *self.inputs
                self._run = Run(self._run_options(self), self._output, delivered, self._suspension)
                self._run.root.owner, self._run.has_returned = self._owner, self._has_returned
                if self._output.has_ended:
                    self._run.end()
            return self._run

    def _inherited(self, fields: TaskFields) -> TaskFields:
        """Adds this task's fairness key and weight, unless the fields have a key."""
        if not self._is_task or not self.task.fairness_key or fields.get("fairness_key"):
            return fields
        weight = fields.get("fairness_weight") or self.task.fairness_weight
        return fields | {"fairness_key": self.task.fairness_key, "fairness_weight": weight}

    def _encode(self, value: object, name: str) -> task_pb2.Content:
        if not self._is_task:
            raise PermanentError(f"a handler of results has no task to store a {name} in")
        return checked_content(self._session.link, value, name)


def namespace_of(job: Job) -> str:
    """The namespace of the job's task, as users write it. Only the broker knows it, because a credential implies it."""
    return job._session.link.last_welcome.namespace or "default"  # noqa: SLF001 - not public, so not a method.


# It stays set after the handler has ended, so that a branch that still runs gets an error instead of unrecorded calls.
job_of_context: contextvars.ContextVar[Job | None] = contextvars.ContextVar("agenthub.job", default=None)
