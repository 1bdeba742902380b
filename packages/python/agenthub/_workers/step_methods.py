"""The methods of `Job` for steps and waits."""

from collections.abc import AsyncIterable, Awaitable, Callable, Coroutine, Generator, Iterator
from datetime import timedelta
from typing import Any, Literal, TypeVar, overload

from agenthub._base.errors import StepMisuse
from agenthub._payloads.schemas import Schema
from agenthub._steps.answerers import Answerers
from agenthub._steps.ids import idempotency_key
from agenthub._steps.outages import Role
from agenthub._steps.retry_policy import RetryOption, Timeout
from agenthub._tasks.answers import Answered
from agenthub._workers.steps import waits
from agenthub._workers.steps.run import Run
from agenthub._workers.steps.scope import Scope
from agenthub._workers.steps.step import Step

T = TypeVar("T")

Awaited = Coroutine[Any, Any, T]


class StepMethods:
    """A base class of `Job`. The overloads have the types for a coroutine, and `SyncJob` has those for a thread."""

    _step_type: Callable[..., Step] = Step

    @overload
    def step(
        self,
        name: str,
        function: Callable[[], object],
        *,
        key: str = "",
        cost: int | None = None,
        retry: RetryOption = None,
        timeout_s: Timeout = None,
        result: type[T],
    ) -> Awaited[T]: ...

    @overload
    def step(  # type: ignore[overload-overlap]
        self,
        name: str,
        function: Callable[[], Awaitable[T] | Generator[Any, Any, T]],
        *,
        key: str = "",
        cost: int | None = None,
        retry: RetryOption = None,
        timeout_s: Timeout = None,
        result: None = None,
    ) -> Awaited[T]: ...

    @overload
    def step(
        self,
        name: str,
        function: Callable[[], AsyncIterable[object] | Iterator[object]],
        *,
        key: str = "",
        cost: int | None = None,
        retry: RetryOption = None,
        timeout_s: Timeout = None,
        result: None = None,
    ) -> Awaited[None]: ...

    @overload
    def step(
        self,
        name: str,
        function: Callable[[], T],
        *,
        key: str = "",
        cost: int | None = None,
        retry: RetryOption = None,
        timeout_s: Timeout = None,
        result: None = None,
    ) -> Awaited[T]: ...

    @overload
    def step(
        self,
        name: str,
        function: Callable[[], object],
        *,
        key: str = "",
        cost: int | None = None,
        retry: RetryOption = None,
        timeout_s: Timeout = None,
        result: object,
    ) -> Awaited[Any]: ...

    def step(
        self,
        name: str,
        function: Callable[[], object],
        *,
        key: str = "",
        cost: int | None = None,
        retry: RetryOption = None,
        timeout_s: Timeout = None,
        result: Schema | None = None,
    ) -> Any:
        """Calls `function()` and records its result. Later runs of the handler get that result without the call.

            summary = await job.step("summarize", lambda: summarize(text), retry=True)

        A step that was cut off runs again, with the same `step_key`. A step is identified by its name and its `key` or,
        without a key, by the number of earlier calls with that name. If concurrent branches call steps with the same
        name, give each call a key. Only asyncio tasks that await nothing but calls of the job can do without keys.

        `result` is the type of the result; the default is the function's return annotation. Without a type, the result
        must be text, bytes or plain JSON; `result=object` converts other values to JSON. `cost` is an estimate, which
        must fit the task's budget and throttles before the function is called. It counts unless the function reports a
        cost. A try that a service refuses before any output, as with the status 429, costs 0.

        An exception of the function is recorded, and raised as `StepError`. With `retry`, which is True, a number of
        attempts or a `Retry`, the handler gets only the last error, and that is final. Without it, the step runs again
        if its error ends the attempt. `timeout_s` limits each try. Both default to the worker's `step_retry` and
        `step_timeout_s`; False and `math.inf` turn them off. Give the call of a model `retry=OUTAGE_RETRY`.

        Without any option, a step gets five tries, or the task's `max_attempts` if that is lower. The timeout of a
        function that can't be stopped, as in a thread, is final.

        A generator or an async iterable emits its items, like a handler.

        In a coroutine, an async function or a lambda runs on the event loop, and any other function in a thread.
        """
        return self._step_type(self._open_run(), name, function, key, cost, result, retry, timeout_s).call()

    @property
    def step_key(self) -> str:
        """The idempotency key of the innermost running step, for the service that the step calls.

        It is the same in every run of the step. Raises PermanentError outside a step.
        """
        run, scope = self._open_run(), self._step_scope("step_key")
        return idempotency_key(
            run.delivery, scope.id + (scope.on_use() if scope.on_use else ""), run.recorder.key_namespace
        )

    @property
    def step_attempt(self) -> int:
        """The try of the innermost running step, from 1. Without `retry`, it is always 1.

        If a try reads it, the next one may make other inner calls.
        """
        return self._known_try("step_attempt").attempt

    @property
    def is_last_step_attempt(self) -> bool:
        """Whether an error of the innermost running step would be final. Without `retry`, it is always False."""
        return self._known_try("is_last_step_attempt").is_last_attempt

    @overload
    def ask(
        self,
        question: object,
        *,
        answer: type[T],
        timeout_s: Timeout = None,
        answerers: Answerers = None,
        with_sender: Literal[False] = False,
    ) -> Awaited[T]: ...

    @overload
    def ask(
        self,
        question: object,
        *,
        answer: type[T],
        timeout_s: Timeout = None,
        answerers: Answerers = None,
        with_sender: Literal[True],
    ) -> Awaited[Answered[T]]: ...

    @overload
    def ask(
        self,
        question: object,
        *,
        answer: object,
        timeout_s: Timeout = None,
        answerers: Answerers = None,
        with_sender: Literal[False] = False,
    ) -> Awaited[Any]: ...

    @overload
    def ask(
        self,
        question: object,
        *,
        answer: object,
        timeout_s: Timeout = None,
        answerers: Answerers = None,
        with_sender: Literal[True],
    ) -> Awaited[Answered[Any]]: ...

    def ask(
        self,
        question: object,
        *,
        answer: Schema | None = None,
        timeout_s: Timeout = None,
        answerers: Answerers = None,
        with_sender: bool = False,
    ) -> Any:
        """Asks the task's caller, and returns the answer. The task needs no worker meanwhile.

        The call ends this run with `Suspended` when the handler does nothing but wait. After the answer, the handler runs
        again, and the same call returns. An answer belongs to its question: a different question is asked anew.

        `answer` is required: a type, such as `bool` or `str`, or a JSON Schema. The broker refuses other answers.
        Raises `AnswerTimeout` after `timeout_s`. Cancelling the call withdraws the question.

        `answerers` says who may answer: `requester`, or patterns like the `who` of an access rule, such as `group:clerks`.
        A pattern that begins with `!` excludes. The default is whoever has `manage` on the mailbox, or every agent if
        there is no policy. `with_sender` returns an `Answered`.
        """
        return waits.ask(self._open_run(), question, answer, timeout_s, answerers, with_sender=with_sender)

    @overload
    def receive(
        self,
        name: str,
        *,
        answer: type[T],
        timeout_s: Timeout = None,
        answerers: Answerers = None,
        with_sender: Literal[False] = False,
    ) -> Awaited[T]: ...

    @overload
    def receive(
        self,
        name: str,
        *,
        answer: type[T],
        timeout_s: Timeout = None,
        answerers: Answerers = None,
        with_sender: Literal[True],
    ) -> Awaited[Answered[T]]: ...

    @overload
    def receive(
        self,
        name: str,
        *,
        answer: object = None,
        timeout_s: Timeout = None,
        answerers: Answerers = None,
        with_sender: Literal[False] = False,
    ) -> Awaited[Any]: ...

    @overload
    def receive(
        self,
        name: str,
        *,
        answer: object = None,
        timeout_s: Timeout = None,
        answerers: Answerers = None,
        with_sender: Literal[True],
    ) -> Awaited[Answered[Any]]: ...

    def receive(
        self,
        name: str,
        *,
        answer: Schema | None = None,
        timeout_s: Timeout = None,
        answerers: Answerers = None,
        with_sender: bool = False,
    ) -> Any:
        """Like `ask`, for an input that `Hub.answer` sends with this name. The input may arrive before this call."""
        return waits.receive(self._open_run(), name, answer, timeout_s, answerers, with_sender=with_sender)

    @overload
    def take_inputs(
        self, name: str, *, answer: type[T], answerers: Answerers = None, with_sender: Literal[False] = False
    ) -> Awaited[list[T]]: ...

    @overload
    def take_inputs(
        self, name: str, *, answer: type[T], answerers: Answerers = None, with_sender: Literal[True]
    ) -> Awaited[list[Answered[T]]]: ...

    @overload
    def take_inputs(
        self, name: str, *, answer: object = None, answerers: Answerers = None, with_sender: Literal[False] = False
    ) -> Awaited[list[Any]]: ...

    @overload
    def take_inputs(
        self, name: str, *, answer: object = None, answerers: Answerers = None, with_sender: Literal[True]
    ) -> Awaited[list[Answered[Any]]]: ...

    def take_inputs(
        self, name: str, *, answer: Schema | None = None, answerers: Answerers = None, with_sender: bool = False
    ) -> Any:
        """Returns the inputs with this name that have arrived, oldest first, without waiting for one.

        Later runs get the same list. An input that the type `answer` refuses is logged and skipped.
        """
        return waits.take_inputs(self._open_run(), name, answer, answerers, with_sender=with_sender)

    def sleep(self, seconds: float | timedelta, *, key: str = "") -> Awaited[None]:
        """Suspends the task for that time, or until `Hub.wake`. Like `ask`, it needs no worker, and ends this run.

        A sleep is identified by its `key` or, without a key, by the number of earlier sleeps.
        """
        slept: Awaited[None] = waits.sleep(self._open_run(), seconds, key)
        return slept

    def _known_try(self, name: str) -> Scope:
        scope = self._step_scope(name)
        scope.knows_try = True
        return scope

    def _step_scope(self, name: str) -> Scope:
        if not (scope := self._open_run().scope()).id:
            raise StepMisuse(
                f"{name} exists only inside a step: read it in the step's function, and wrap a function for another "
                "thread with `job.bind`"
            )
        return scope

    def _open_run(self) -> Run:
        raise NotImplementedError


def adapter_step(
    job: StepMethods,
    role: Role,
    name: str,
    function: Callable[[], object],
    *,
    key: str = "",
    cost: int | None = None,
    retry: RetryOption = None,
    timeout_s: Timeout = None,
    result: Schema | None = object,
) -> Any:
    """Like `Job.step`. The program gets the outage of a model at once, which postpones the task if it escapes."""
    step = job._step_type(job._open_run(), name, function, key, cost, result, retry, timeout_s, role)  # noqa: SLF001
    return step.call()
