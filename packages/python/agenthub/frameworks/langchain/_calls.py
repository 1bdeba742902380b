"""Runs one hook of a middleware as a step."""

import concurrent.futures
import contextlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any

from langgraph.config import get_config
from langgraph.errors import GraphBubbleUp, GraphInterrupt
from langgraph.runtime import get_runtime
from langgraph.types import Command

from agenthub._base.errors import RetryLater, StepMisuse
from agenthub._base.event_loops import running_loop
from agenthub._workers.job import Job
from agenthub.frameworks._keys import state_of
from agenthub.frameworks._steps import record
from agenthub.frameworks.langchain._keys import Keys
from agenthub.frameworks.langchain._listener import Listener
from agenthub.frameworks.langchain._results import Results


class Signal(BaseException):
    """Carries an exception that is no failure past retrying middleware, and past the step, which would record it."""


@contextlib.contextmanager
def wrapping_signals() -> Iterator[None]:
    try:
        yield
    except (RetryLater, StepMisuse, GraphBubbleUp, concurrent.futures.CancelledError) as error:
        raise Signal(error) from None


class Call(Listener):
    """A call of a model or a tool, or a summary. Create it in the hook, outside the step."""

    def __init__(self, job: Job, state: Any, types: Sequence[type]) -> None:
        super().__init__(job)
        execution = get_runtime().execution_info
        if execution and execution.thread_id and not self.is_in_turn:
            raise StepMisuse(
                "the agent has a `thread_id`, so a checkpointer would get the input again in every run of the handler: "
                "start the agent with `run_turn`, or remove both, which approvals don't need here"
            )
        # After a checkpoint, earlier calls are not passed again, so their number can't tell equal ids apart.
        self.node_task = execution.task_id if execution and self.is_in_turn else ""
        self.keys = state_of(job, get_config().get("metadata", {}).get("lc_agent_name", ""), Keys)
        self.commands: list[Command[Any]] = []
        """The state updates of the middleware inside the step, which a later run does not call."""
        self._results = Results(types, state["messages"])

    def step(self, name: str, function: Callable[[], object], key: str = "") -> Any:
        """Only the step of a tool has a key."""
        if running_loop():
            raise StepMisuse("`invoke` and `stream` block the event loop: in a coroutine, use `ainvoke` or `astream`")

        def body() -> Any:
            with self.listening(), wrapping_signals():
                return self._stored(name, function())

        with self._unwrapping_signals(name):
            return self._results.load(record(self.job, name, body, key, calls_model=not key))

    async def astep(self, name: str, function: Callable[[], Awaitable[object]], key: str = "") -> Any:
        async def body() -> Any:
            with self.listening(), wrapping_signals():
                return self._stored(name, await function())

        with self._unwrapping_signals(name):
            return self._results.load(await record(self.job, name, body, key, calls_model=not key))

    def _stored(self, name: str, result: object) -> Any:
        try:
            return self._results.dump(result)
        except (RecursionError, TypeError) as error:
            raise StepMisuse(f"the result of the step {name!r} can't be stored: {error}") from None

    @contextlib.contextmanager
    def _unwrapping_signals(self, name: str) -> Iterator[None]:
        try:
            yield
        except Signal as signal:
            error = signal.args[0]
            if isinstance(error, GraphInterrupt) and not self.is_in_turn:
                raise StepMisuse(
                    f"{name} calls `interrupt`: give the agent a checkpointer, and use `run_turn`"
                ) from None
            raise error from error.__cause__
