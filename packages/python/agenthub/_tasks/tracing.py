"""The tracing interface of the SDK. These classes do nothing; `otel` has the implementation."""

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

from agenthub._tasks.messages import Result
from agenthub.v1 import task_pb2


@dataclass(frozen=True, slots=True)
class EndedWait:
    """What a span says about a wait."""

    id: str
    method: str
    name: str
    """The name of the input, or empty."""
    end: str
    start_ns: int
    end_ns: int


class Span:
    """One traced operation."""

    def activate(self) -> AbstractContextManager[object]:
        """Makes this the parent of the spans that start in the block."""
        return nullcontext()

    def headers(self) -> dict[str, str]:
        """The W3C trace context headers that name this span."""
        return {}

    def answered(self, result: Result) -> None:
        """Links a request to the span of its worker."""

    def end(self, error: BaseException | None = None) -> None:
        """Ends the span, as failed if there is an error."""

    def end_step(self, cost: int | None, error: BaseException | None = None) -> None:
        """Like `end`, for the span of a step."""


class Traces:
    """Starts the spans of a client."""

    records_spans = False
    """Whether spans are real. Ending one may then block, in a synchronous exporter."""

    def publish(self, task: task_pb2.Task) -> Span:
        """Starts `publish task:{type}`, whose context travels in the headers of the task."""
        return Span()

    def publish_batch(self, tasks: Sequence[task_pb2.Task]) -> Span:
        """Starts one `publish` span for all tasks."""
        return Span()

    def request(self, task: task_pb2.Task) -> Span:
        """Starts `request task:{type}`, around a publish and the wait for the result."""
        return Span()

    def process(self, task: task_pb2.Task, attempt: int) -> Span:
        """Starts `process task:{type}`, a child of the `publish` span and also linked to it."""
        return Span()

    def step(self, step_id: str, name: str, key: str) -> Span:
        """Starts `step {name}`, a child of the current span."""
        return Span()

    def wait(self, wait: EndedWait) -> None:
        """Records `wait {method}`, a child of the current span."""
