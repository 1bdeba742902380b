"""Spans with OpenTelemetry, as in https://opentelemetry.io/docs/specs/semconv/messaging/messaging-spans/"""

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, suppress

from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.trace import SpanKind
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from agenthub._tasks.failures import describe
from agenthub._tasks.messages import Result
from agenthub._tasks.tracing import EndedWait, Span, Traces
from agenthub.v1 import task_pb2

# Tools aggregate spans by name, so all further task types are called `other`.
NAMED_TYPES = 200

# The broker and the other SDKs read this format, whatever the program's global propagator is.
PROPAGATOR = TraceContextTextMapPropagator()

Attributes = dict[str, str | int]


class OtelTraces(Traces):
    """The same spans as those of the TypeScript SDK."""

    records_spans = True

    def __init__(self, tracer: trace.Tracer) -> None:
        self._tracer = tracer
        self._types: set[str] = set()

    def publish(self, task: task_pb2.Task) -> Span:
        attributes = operation("publish", "send") | task_attributes(task)
        return self._start("publish", task.type, SpanKind.PRODUCER, attributes)

    def publish_batch(self, tasks: Sequence[task_pb2.Task]) -> Span:
        types = {task.type for task in tasks}
        attributes = operation("publish", "send") | {"messaging.batch.message_count": len(tasks)}
        return self._start("publish", types.pop() if len(types) == 1 else "", SpanKind.PRODUCER, attributes)

    def request(self, task: task_pb2.Task) -> Span:
        return self._start("request", task.type, SpanKind.CLIENT, operation("request") | task_attributes(task))

    def process(self, task: task_pb2.Task, attempt: int) -> Span:
        attributes = operation("process", "process") | task_attributes(task) | {"agenthub.attempt": attempt}
        parent = extract(task.headers)
        published = trace.get_current_span(parent).get_span_context()
        links = [trace.Link(published)] if published.is_valid else []
        name = self._name("process", task.type)
        return OtelSpan(self._tracer.start_span(name, parent, SpanKind.CONSUMER, attributes, links))

    def step(self, step_id: str, name: str, key: str) -> Span:
        attributes = {"agenthub.step.id": step_id, "agenthub.step.name": name}
        if key:
            attributes["agenthub.step.key"] = key
        return OtelSpan(self._tracer.start_span(f"step {name}", attributes=attributes))

    def wait(self, wait: EndedWait) -> None:
        attributes = {"agenthub.wait.id": wait.id, "agenthub.wait.end": wait.end}
        if wait.name:
            attributes["agenthub.wait.name"] = wait.name
        self._tracer.start_span(f"wait {wait.method}", attributes=attributes, start_time=wait.start_ns).end(wait.end_ns)

    def _start(self, verb: str, task_type: str, kind: SpanKind, attributes: Attributes) -> Span:
        return OtelSpan(self._tracer.start_span(self._name(verb, task_type), kind=kind, attributes=attributes))

    def _name(self, verb: str, task_type: str) -> str:
        if not task_type:
            return f"{verb} task"
        if len(self._types) < NAMED_TYPES:
            self._types.add(task_type)
        return f"{verb} task:{task_type if task_type in self._types else 'other'}"


class OtelSpan(Span):
    """A `Span` that OpenTelemetry records."""

    def __init__(self, span: trace.Span) -> None:
        self._span = span

    def activate(self) -> AbstractContextManager[object]:
        return trace.use_span(self._span, record_exception=False, set_status_on_exception=False)

    def headers(self) -> dict[str, str]:
        headers: dict[str, str] = {}
        PROPAGATOR.inject(headers, trace.set_span_in_context(self._span))
        return headers

    def answered(self, result: Result) -> None:
        processed = trace.get_current_span(extract(result.headers)).get_span_context()
        if processed.is_valid:
            self._span.add_link(processed)
        self._span.set_attribute("agenthub.executor", result.executor)

    def end(self, error: BaseException | None = None) -> None:
        if error is not None:
            self._span.set_status(trace.StatusCode.ERROR, describe(error))
            # It calls `str(error)`, which may raise; that must not keep the task from being settled.
            with suppress(Exception):
                self._span.record_exception(error)
        self._span.end()

    def end_step(self, cost: int | None, error: BaseException | None = None) -> None:
        if cost is not None:
            self._span.set_attribute("agenthub.step.cost", cost)
        self.end(error)


def registered_tracer() -> trace.Tracer | None:
    """The tracer of the global provider, or None if the program has not set one."""
    if isinstance(trace.get_tracer_provider(), (trace.ProxyTracerProvider, trace.NoOpTracerProvider)):
        return None
    return trace.get_tracer("agenthub")


def extract(headers: Mapping[str, str]) -> Context:
    return PROPAGATOR.extract(dict(headers), Context())


def operation(name: str, kind: str = "") -> Attributes:
    attributes: Attributes = {"messaging.system": "agenthub", "messaging.operation.name": name}
    return attributes | {"messaging.operation.type": kind} if kind else attributes


def task_attributes(task: task_pb2.Task) -> Attributes:
    return {"messaging.destination.name": task.to, "messaging.message.id": task.id, "agenthub.task.type": task.type}
