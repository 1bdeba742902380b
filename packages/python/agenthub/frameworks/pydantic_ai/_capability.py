"""The capability that an agent lists, and that connects the other parts to Pydantic AI."""

import copy
from collections.abc import Mapping
from contextvars import ContextVar
from dataclasses import replace
from datetime import datetime
from typing import Any

from pydantic_ai import (
    AgentRunResult,
    DeferredToolRequests,
    DeferredToolResults,
    RunContext,
    ToolCallPart,
    ToolDefinition,
    ToolDenied,
    UserError,
)
from pydantic_ai.agent import AbstractAgent, EventStreamHandler
from pydantic_ai.capabilities import (
    AbstractCapability,
    CapabilityOrdering,
    CombinedCapability,
    HandleDeferredToolCalls,
    ValidatedToolArgs,
    WrapRunHandler,
    WrapToolExecuteHandler,
)
from pydantic_ai.durable_exec import JSON_CODEC, BaseDurabilityCapability, DurabilityEngineSpec, replay_scope
from pydantic_ai.models import Model
from pydantic_ai.tools import AgentDepsT

from agenthub._base.errors import Suspended
from agenthub._workers.current import current_job, running_job
from agenthub.frameworks._approvals import approve, is_answered
from agenthub.frameworks._steps import can_wait
from agenthub.frameworks.pydantic_ai import _waits
from agenthub.frameworks.pydantic_ai._backend import StepBackend
from agenthub.frameworks.pydantic_ai._names import UNNAMED, names_of
from agenthub.frameworks.pydantic_ai._streaming import EmittingModel

RUN_MODEL_ID = "agenthub-run-model"

# How many agent runs enclose the caller. An agent that runs inside a tool has a depth above 1.
run_depth: ContextVar[int] = ContextVar("agenthub.pydantic_ai.run_depth", default=0)


def unstorable(error: Exception) -> UserError:
    return UserError(f"the result of a step must be a value that Pydantic can write as JSON: {error}")


class AgentHubDurability(BaseDurabilityCapability[AgentDepsT]):
    """Records the model calls and the tool calls of an agent as steps of the running handler's task.

    It also emits the model's text, reports its tokens as cost, and asks for the approval of tool calls with `Job.ask`.
    Outside a handler, the agent runs as without this capability.

    `name` replaces the agent's name in the names of steps. Agents that run concurrently in one handler need distinct
    names. With `stream=False`, the agent emits nothing. `models` and `event_stream_handler` are those of Pydantic AI's
    other durable engines.
    """

    engine_spec = DurabilityEngineSpec(
        engine_name="AgentHub",
        durable_unit_noun="step",
        durable_container_noun="handler",
        codec=JSON_CODEC,
        serialization_failure=unstorable,
        # A run whose MCP steps are all recorded does not connect to the server.
        toolset_lifecycles={"function": "enter-always", "mcp": "enter-in-durable-unit", "dynamic": "enter-never"},
        unsupported_runtime_toolset_kinds=frozenset({"function", "mcp", "dynamic"}),
        control_flow_error_types=(Suspended,),
    )

    def __init__(
        self,
        *,
        name: str | None = None,
        stream: bool = True,
        models: Mapping[str, Model] | None = None,
        event_stream_handler: EventStreamHandler[AgentDepsT] | None = None,
    ) -> None:
        super().__init__(name=name, models=models, event_stream_handler=event_stream_handler)
        self._is_streaming = stream
        self._given_models = dict(models or {})
        self._given_handler = event_stream_handler
        self.agent_model: object = None
        """The model that the agent was built with."""

    def register_model(self, model_id: str, model: Model) -> None:
        super().register_model(model_id, model)
        self._given_models[model_id] = model

    def for_agent(self, agent: AbstractAgent[AgentDepsT, Any]) -> AbstractCapability[AgentDepsT]:
        named = copy.copy(self)
        # Not the name that the first run infers from a variable, which depends on the caller.
        named.name = self.name or agent.name or UNNAMED
        named.agent_model = agent.model
        return super(AgentHubDurability, named).for_agent(agent)

    async def for_run(self, ctx: RunContext[AgentDepsT]) -> AbstractCapability[AgentDepsT]:
        """Registers the model of this run, because steps run in its process.

        Otherwise Pydantic AI would refuse an instance from `run` or `override`, and would build a model that has a
        name again for each step, with a new connection.
        """
        agent, model = self.agent, ctx.model
        if not self.in_durable_context or agent is None or not isinstance(model, Model):
            return self
        if any(model is each for each in (self.agent_model, *self._given_models.values())):
            return self
        # A copy, so that concurrent runs don't share their models.
        own, models = copy.copy(self), self._given_models | {ctx.model_id or RUN_MODEL_ID: model}
        BaseDurabilityCapability.__init__(own, name=self.name, models=models, event_stream_handler=self._given_handler)
        bound = own.for_agent(agent)
        # The agent already has the capabilities that `for_agent` may add before this one.
        return bound.capabilities[-1] if isinstance(bound, CombinedCapability) else bound

    def get_ordering(self) -> CapabilityOrdering:
        # The agent's own handlers decide first, and the task's caller gets the approvals that remain.
        ordering = super().get_ordering()
        return replace(ordering, wrapped_by=(*ordering.wrapped_by, HandleDeferredToolCalls))

    @property
    def in_durable_context(self) -> bool:
        return running_job() is not None

    def get_durable_operation_backend(self) -> StepBackend:
        return StepBackend(self.name)

    async def wrap_run(self, ctx: RunContext[AgentDepsT], *, handler: WrapRunHandler) -> AgentRunResult[Any]:
        if not self.in_durable_context:
            return await handler()
        token = run_depth.set(run_depth.get() + 1)
        try:
            with names_of(self.name).exclusive(), replay_scope():
                return await super().wrap_run(ctx, handler=handler)
        finally:
            run_depth.reset(token)

    def get_wrapper_model(self, model: Model) -> Model | None:
        is_emitting = self._is_streaming and self.in_durable_unit and run_depth.get() == 1
        return EmittingModel(model) if is_emitting else None

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[AgentDepsT], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        if not self.in_durable_context or not requests.approvals:
            return None
        approvals = {call.tool_call_id: await self._ask_for_approval(call) for call in requests.approvals}
        return requests.build_results(approvals=approvals)

    async def wrap_tool_execute(
        self,
        ctx: RunContext[AgentDepsT],
        *,
        call: ToolCallPart,
        tool_def: ToolDefinition,
        args: ValidatedToolArgs,
        handler: WrapToolExecuteHandler,
    ) -> Any:
        """Keeps a refusal in force, even if the rule that has required the approval decides differently in this run."""
        if not self.in_durable_context:
            return await handler(args)
        names, call_id = names_of(self.name), call.tool_call_id
        can_ask = can_wait() and not names.is_approved(call_id)
        has_answer = can_ask and is_answered(
            current_job(), call.tool_name, names.upcoming_call_key(call_id), call.args_as_dict()
        )
        if has_answer and not await self._ask_for_approval(call):
            return ToolDenied()
        try:
            return await super().wrap_tool_execute(ctx, call=call, tool_def=tool_def, args=args, handler=handler)
        finally:
            names.forget_approval(call_id)

    async def _ask_for_approval(self, call: ToolCallPart) -> bool:
        names = names_of(self.name)
        key = names.next_call_key(call.tool_call_id)
        # The model's arguments are the same in every run. The validated ones may have a random default.
        if is_approved := await approve(current_job(), call.tool_name, key, call.args_as_dict()):
            names.reserve_call_key(call.tool_call_id, key)
        return is_approved

    async def get_run_start_time(self, run_id: str) -> datetime | None:
        return await _waits.start_time(self.name) if self.in_durable_context else None

    async def durable_sleep(self, seconds: float) -> None:
        await _waits.sleep(self.name, seconds)

    def external_event_waiter(self) -> _waits.InputWaiter:
        return _waits.InputWaiter(self.name)
