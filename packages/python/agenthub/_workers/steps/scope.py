"""One execution of a handler or of a step's function, in which steps are counted."""

from collections.abc import Iterator
from contextvars import ContextVar

from agenthub._base.errors import StepMisuse
from agenthub._base.futures import HubFuture, running_future
from agenthub._steps.ids import StepIds
from agenthub._tasks.cost import MAX_COST
from agenthub._tasks.failures import chain_of, classify
from agenthub._tasks.step_errors import AnswerTimeout, StepError
from agenthub._tasks.tracing import Span
from agenthub._workers.output import READY
from agenthub.v1 import stream_pb2


class Scope:
    """The scope of a handler has no `outer`. The lock of the session guards the state of all scopes."""

    def __init__(self, span: Span, outer: "Scope | None" = None, step_id: str = "", name: str = "") -> None:
        self.span = span
        self.id = step_id
        self.name = name
        self.ids = StepIds(step_id)
        self.ancestors: tuple[Scope, ...] = (outer, *outer.ancestors) if outer else ()
        """The scopes around this one, innermost first."""
        self.has_ended = False
        """Whether the function has ended. Steps inside it may still run."""
        self.is_complete = False
        """Whether those steps have ended too, so that the counts are final."""
        self.is_cancelled = False
        """Whether nobody waits for the function anymore. In a thread, it may still run."""
        self.chunk_count = 0
        self.cost: int | None = None
        """Like `chunk_count`, it includes the steps inside this one."""
        self.unawaited: dict[object, str] = {}
        """The calls that a coroutine has made and not awaited yet, each with its description."""
        # The steps that run inside this scope, at any depth.
        self._running = 0
        self._idle: HubFuture[None] | None = None
        self._begun = 0
        # For each error of a step: the step's id, and how many steps and waits had begun when the error was raised.
        # The count is None if an earlier run has handled the error.
        self._failures: dict[StepError, tuple[str, int | None]] = {}
        # The same for the last question that has timed out.
        self._timeout: tuple[AnswerTimeout, str, int | None] | None = None

    @property
    def live(self) -> "Scope":
        """This scope or, for a callback that has outlived its step, the nearest one that is not complete."""
        return self.ancestors[0].live if self.is_complete else self

    @property
    def is_idle(self) -> bool:
        return not self._running

    @property
    def has_work(self) -> bool:
        """Whether steps still run, or may have to be discarded."""
        return bool(self._running or self._failures or self._timeout)

    def begin_call(self) -> None:
        """Records that the scope has gone on to a step or a wait, recorded or not."""
        self._begun += 1

    def start(self) -> None:
        """Counts this step as running, until `stop`."""
        for scope in self.ancestors:
            scope.count_running(1)

    def stop(self) -> None:
        for scope in self.ancestors:
            scope.count_running(-1)

    def count_running(self, change: int) -> None:
        self._running += change
        if not self._running:
            self.release_waiters()

    def idle(self) -> HubFuture[None]:
        """Done when no step runs inside the scope."""
        if not self._running:
            return READY
        self._idle = self._idle or running_future()
        return self._idle

    def release_waiters(self) -> None:
        """Completes the future of `idle`."""
        idle, self._idle = self._idle, None
        if idle:
            idle.set_result(None)

    def count_chunks(self, count: int) -> None:
        for scope in (self, *self.ancestors):
            scope.chunk_count += count

    def count_cost(self, cost: int) -> None:
        for scope in (self, *self.ancestors):
            scope.cost = min((scope.cost or 0) + cost, MAX_COST)

    def record_failure(self, step_id: str, error: StepError, *, was_handled: bool) -> None:
        """Called when the error is raised in this scope. `was_handled`: an earlier run has continued after the error."""
        self._failures[error] = step_id, None if was_handled else self._begun

    def record_timeout(self, step_id: str, error: AnswerTimeout, *, was_handled: bool) -> None:
        """Like `record_failure`, for a question."""
        self._timeout = error, step_id, None if was_handled else self._begun

    def take_discards(self, error: BaseException | None) -> Iterator[stream_pb2.Step]:
        """The failed steps that must run again, because their errors have led to the error that has ended the scope.

        If any run has gone on to another step, that step has run because of the failure, so the failure stays.
        A timeout counts only if the error is permanent, so that a replay asks again, but a retry does not.
        """
        failures, self._failures = self._failures, {}
        timeout, self._timeout = self._timeout, None
        if error is None:
            return
        chain = {id(each) for each in chain_of(error)}
        for failure, (step_id, begun) in failures.items():
            if id(failure) in chain or begun == self._begun:
                yield discarded(step_id, failure.step)
        if timeout and classify(error).permanent:
            raised, step_id, begun = timeout
            if id(raised) in chain or begun == self._begun:
                yield discarded(step_id)

    def check_awaited(self) -> None:
        """Raises StepMisuse if the scope has returned without running one of its calls."""
        for call in list(self.unawaited.values()):
            raise StepMisuse(f"{call} was never awaited, so it has not run: in a coroutine, put `await` before it")


def discarded(step_id: str, name: str = "") -> stream_pb2.Step:
    """The event that makes a later run repeat a failed step, or a question that has timed out."""
    return stream_pb2.Step(id=step_id, name=name, state=stream_pb2.STEP_STATE_DISCARDED)


current_scope: ContextVar[Scope | None] = ContextVar("agenthub.current_scope", default=None)
"""The step whose function is running, if any."""
