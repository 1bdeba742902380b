"""Runs each durable operation of Pydantic AI as a step."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeVar

import anyio
from pydantic_ai.durable_exec import (
    BoundDurableOperation,
    DurableOperation,
    DurableOperationBackend,
    EventStreamHandlerParams,
    ModelCompactMessagesId,
    ModelRequestId,
    ModelRequestParams,
    durable_unit_scope,
    record_durable_unit,
)
from pydantic_ai.exceptions import ModelRequestTimeout
from pydantic_ai.models import Model

from agenthub._workers.current import current_job
from agenthub.frameworks.pydantic_ai._errors import step_with_original_errors
from agenthub.frameworks.pydantic_ai._names import names_of

Params = TypeVar("Params")
Wire = TypeVar("Wire")
Result = TypeVar("Result")

Body = Callable[[], Awaitable[object]]
# A step has no options, but Pydantic AI expects a mapping of them for each tool.
NoOptions = dict[str, object]


class StepBackend(DurableOperationBackend[NoOptions]):
    """Not a `CallableOperationBackend`, which hides the id of a tool call and the usage of a response."""

    def __init__(self, agent: str) -> None:
        self._agent = agent

    def bind(self, operation: DurableOperation[Params, Wire, Result]) -> "StepOperation[Params, Wire, Result]":
        return StepOperation(self._agent, operation)

    def config_for_tool(
        self, operation: DurableOperation[Params, Wire, Result], *, tool: object | None, tool_name: str
    ) -> NoOptions:
        return {}

    def registrations(self) -> Sequence[Callable[..., object]]:
        return ()

    def execution_attempt(self) -> int:
        return current_job().attempt


class StepOperation(BoundDurableOperation[Params, Wire, Result]):
    """Each call is one step."""

    def __init__(self, agent: str, operation: DurableOperation[Params, Wire, Result]) -> None:
        self._agent = agent
        self._operation = operation

    @property
    def operation(self) -> DurableOperation[Params, Wire, Result]:
        return self._operation

    async def __call__(self, params: Params, *, config: object | None = None) -> Result:
        operation = self._operation
        is_paid = isinstance(operation.operation_id, ModelRequestId | ModelCompactMessagesId)
        tool = operation.invocation_label(params) if operation.invocation_label else ""
        name, key = names_of(self._agent).of(operation.operation_id, tool, tool_call_id_of(params))
        has_run = False

        async def body() -> object:
            nonlocal has_run
            has_run = True
            with durable_unit_scope():
                result = await operation.handler(params)
            if is_paid:
                report_tokens(result)
            return operation.result_codec.dump(result)

        try:
            if isinstance(params, ModelRequestParams) and (timeout := timeout_of(params)):
                payload = await step_with_recorded_timeout(name, key, body, timeout, params)
            else:
                payload = await step_with_original_errors(name, key, body, calls_model=is_paid)
        finally:
            record_durable_unit(executed=has_run)
        return operation.result_codec.load(payload)


def tool_call_id_of(params: object) -> str:
    """The id of the tool call to which an operation belongs, or ''."""
    if isinstance(params, EventStreamHandlerParams):
        owner: object = params.event
    else:
        owner = getattr(params, "ctx", None) or getattr(params, "run_context", None)
    return getattr(owner, "tool_call_id", None) or ""


def report_tokens(result: Any) -> None:
    # The result of a streamed request may wrap its response.
    usage = getattr(result, "response", result).usage
    current_job().report_cost(usage.input_tokens + usage.output_tokens)


def timeout_of(params: ModelRequestParams) -> ModelRequestTimeout | None:
    """The error for the setting `request_timeout`, if the request has that setting."""
    model = params.run_context.model
    settings = {**(isinstance(model, Model) and model.settings or {}), **(params.model_settings or {})}
    seconds = settings.get("request_timeout")
    return ModelRequestTimeout(model.model_name, seconds) if isinstance(seconds, int | float) else None


async def step_with_recorded_timeout(
    name: str, key: str, body: Body, timeout: ModelRequestTimeout, params: ModelRequestParams
) -> object:
    """Pydantic AI enforces `request_timeout` by cancelling the step, and a cancelled step runs again.

    If the agent has meanwhile used another model, later steps would no longer fit. So the step fails with the timeout.
    """
    deadline, recording = anyio.current_effective_deadline(), anyio.CancelScope()

    async def timed_body() -> object:
        try:
            return await body()
        except asyncio.CancelledError:
            run_seconds = params.run_context.remaining_time()
            if anyio.current_time() < deadline or (run_seconds is not None and run_seconds <= 0):
                raise
            recording.shield = True
            raise timeout from None

    with recording:
        payload = await step_with_original_errors(name, key, timed_body, calls_model=True)
    return payload
