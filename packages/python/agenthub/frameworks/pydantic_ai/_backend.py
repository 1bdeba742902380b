"""Runs each durable operation of Pydantic AI as a step."""

from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any, TypeVar

from pydantic_ai.durable_exec import (
    BoundDurableOperation,
    DurableOperation,
    DurableOperationBackend,
    EventStreamHandlerId,
    EventStreamHandlerParams,
    ModelCompactMessagesId,
    ModelCountTokensId,
    ModelRequestId,
    ToolsetCallToolId,
    ToolsetValidateToolArgumentsId,
    durable_unit_scope,
    record_durable_unit,
)

from agenthub._workers.current import current_job
from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.steps import recorded_step
from agenthub.frameworks.pydantic_ai._failures import is_final, is_hopeless
from agenthub.frameworks.pydantic_ai._model_steps import model_step, report_cost
from agenthub.frameworks.pydantic_ai._names import counted_name, name_of
from agenthub.frameworks.pydantic_ai._run import Run, current_run
from agenthub.frameworks.pydantic_ai._side_requests import current_phase
from agenthub.frameworks.pydantic_ai._tool_steps import tool_step
from agenthub.frameworks.pydantic_ai._validation import check_not_rejected, place_of_call

Params = TypeVar("Params")
Wire = TypeVar("Wire")
Result = TypeVar("Result")

# A step has no options, but Pydantic AI expects a mapping of them for each tool.
NoOptions = dict[str, object]


class StepBackend(DurableOperationBackend[NoOptions]):
    """Not a `CallableOperationBackend`, which hides the id of a tool call and the usage of a response."""

    def __init__(self, agent: str, run: Run | None) -> None:
        self._agent, self._run = agent, run
        self.has_operations = False

    def bind(self, operation: DurableOperation[Params, Wire, Result]) -> "StepOperation[Params, Wire, Result]":
        self.has_operations = True
        return StepOperation(self._agent, self._run, operation)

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

    def __init__(self, agent: str, run: Run | None, operation: DurableOperation[Params, Wire, Result]) -> None:
        self._agent, self._run = agent, run
        self._operation = operation

    @property
    def operation(self) -> DurableOperation[Params, Wire, Result]:
        return self._operation

    async def __call__(self, params: Params, *, config: object | None = None) -> Result:
        has_run = False

        async def execute(params: Params) -> Result:
            nonlocal has_run
            has_run = True
            with durable_unit_scope(), setting(current_phase, None):
                return await self._operation.handler(params)

        try:
            result: Result = await self._step(params, execute)
        finally:
            record_durable_unit(executed=has_run)
        return result

    async def _step(self, params: Any, execute: Callable[[Params], Coroutine[Any, Any, Result]]) -> Any:
        operation, kind, run = self._operation, self._operation.operation_id, self._run or running_run(params)
        if run and isinstance(kind, ModelRequestId):
            return await model_step(run, operation, params, execute, is_streamed=kind.streaming)
        if run and isinstance(kind, ToolsetCallToolId):
            return await tool_step(run, operation, params, execute)

        async def body() -> object:
            result = await execute(params)
            if run and isinstance(kind, ModelCompactMessagesId):
                report_cost(run, result)
            return operation.result_codec.dump(result)

        name = name_of(kind, operation.invocation_label(params) if operation.invocation_label else "")
        call_id = tool_call_id_of(params)
        if run and isinstance(kind, ToolsetValidateToolArgumentsId) and not run.has_record(name, call_id):
            check_not_rejected(run, place_of_call(params.ctx))
        name, key = run.next_step(name, call_id) if run else (counted_name(name, self._agent), "")
        record = partial(self._recorder(run, call_id), name, body, key, is_permanent=is_hopeless)
        if run and isinstance(kind, ToolsetValidateToolArgumentsId):
            record = partial(record, is_permanent=lambda each: is_hopeless(each) or is_final(each))
        return operation.result_codec.load(await record())

    def _recorder(self, run: Run | None, call_id: str) -> Callable[..., Any]:
        kind = self._operation.operation_id
        if not run:
            return partial(recorded_step, current_job())
        if isinstance(kind, ModelCompactMessagesId | ModelCountTokensId):
            return run.steps.model
        depends_on_response = call_id or isinstance(kind, EventStreamHandlerId)
        return run.steps.decide if depends_on_response else run.steps.step


def running_run(params: object) -> Run | None:
    """For the operations of a workspace, which Pydantic AI binds before the run exists."""
    run = current_run.get()
    return run if run and run.id == getattr(context_of(params), "run_id", None) else None


def context_of(params: object) -> object:
    return getattr(params, "ctx", None) or getattr(params, "run_context", None)


def tool_call_id_of(params: object) -> str:
    """The id of the tool call to which an operation belongs, or ''."""
    owner = params.event if isinstance(params, EventStreamHandlerParams) else context_of(params)
    return getattr(owner, "tool_call_id", None) or ""
