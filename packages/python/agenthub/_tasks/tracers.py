"""Chooses how a hub traces."""

import sys
from typing import TYPE_CHECKING, Literal

from agenthub._tasks.tracing import Traces

if TYPE_CHECKING:
    from opentelemetry.trace import Tracer


def create_traces(tracer: "Tracer | Literal[False] | None") -> Traces:
    """Traces with the given tracer, or with the registered provider. OpenTelemetry is not loaded without either."""
    if tracer is False or (tracer is None and "opentelemetry.trace" not in sys.modules):
        return Traces()
    from agenthub._tasks.otel import OtelTraces, registered_tracer

    chosen = tracer or registered_tracer()
    return OtelTraces(chosen) if chosen else Traces()
