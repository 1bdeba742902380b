"""The capability that an agent lists, and that connects the other parts to Pydantic AI."""

import contextlib
import copy
import itertools
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any, Never, Self, cast

from pydantic_ai import (
    AgentRunResult,
    ApprovalRequired,
    DeferredToolRequests,
    DeferredToolResults,
    ExternalToolset,
    FunctionToolset,
    RunContext,
    ToolCallPart,
    ToolDefinition,
    UserError,
)
from pydantic_ai.agent import AbstractAgent, EventStreamHandler
from pydantic_ai.capabilities import (
    AbstractCapability,
    CapabilityOrdering,
    CombinedCapability,
    HandleDeferredToolCalls,
    ValidatedToolArgs,
    WrapModelRequestHandler,
    WrapOutputProcessHandler,
    WrapOutputValidateHandler,
    WrapRunHandler,
    WrapToolExecuteHandler,
)
from pydantic_ai.durable_exec import JSON_CODEC, BaseDurabilityCapability, DurabilityEngineSpec, replay_scope
from pydantic_ai.messages import AgentStreamEvent, ModelResponse
from pydantic_ai.models import Model, ModelRequestContext
from pydantic_ai.models.wrapper import WrapperModel
from pydantic_ai.output import OutputContext
from pydantic_ai.tools import AgentDepsT

from agenthub._base.errors import Suspended
from agenthub._workers.current import current_job, running_job
from agenthub.frameworks._shared.approvers import AnswerersOption
from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.options import (
    DEFAULT_STALL_TIMEOUT_S,
    CostFunction,
    Options,
    StateOption,
    check_removed,
)
from agenthub.frameworks._shared.output import OutputMode, StreamOption
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks.pydantic_ai import _waits
from agenthub.frameworks.pydantic_ai._approvals import ask_about_all, denial_of, has_earlier_question
from agenthub.frameworks.pydantic_ai._availability import PreparedFunctions, with_recorded_availability
from agenthub.frameworks.pydantic_ai._backend import StepBackend
from agenthub.frameworks.pydantic_ai._binding import (
    RUN_MODEL_ID,
    AgentView,
    OutputValidators,
    capabilities_in,
    is_wrapped,
)
from agenthub.frameworks.pydantic_ai._failures import judge
from agenthub.frameworks.pydantic_ai._finish_reasons import check_empty_output
from agenthub.frameworks.pydantic_ai._hook_decisions import HookDecisions
from agenthub.frameworks.pydantic_ai._names import UNNAMED
from agenthub.frameworks.pydantic_ai._outputs import may_vary, output_functions, processed, validated
from agenthub.frameworks.pydantic_ai._run import Run, consulting_run, stable_id
from agenthub.frameworks.pydantic_ai._side_requests import RequestPhase, current_phase, note_phase
from agenthub.frameworks.pydantic_ai._streaming import WatchedModel
from agenthub.frameworks.pydantic_ai._toolsets import DISPATCHER, RecordedToolset, Toolset


def unstorable(error: Exception) -> Exception:
    return refuse(current_job(), f"the result of a step must be a value that Pydantic can write as JSON: {error}")


class AgentHubDurability(BaseDurabilityCapability[AgentDepsT]):
    """Records the model calls, the tool calls and the decisions of an agent as steps of the running handler's task.

    It also reports the model's cost, and asks for the approval of tool calls with `Job.ask`. Outside a
    handler, the agent runs as without this capability.

    `state` declares `deps`, or the named fields of it, as the task's own, so that the changes of tools are restored.
    `cost` computes the cost of a call from the model's name and usage, in place of the number of tokens. A stream that
    is silent for `stall_timeout_s` counts as an outage. `name` replaces the agent's name in the names of steps.
    `models` and `event_stream_handler` are those of Pydantic AI's other durable engines.

    `output` says what the agent emits: "text", "parts" for a chat page, or by default "none".
    `run` streams the requests of an agent that emits, but with `stream="auto"` only for a chat turn.

    The error of a hook fails the task, unless it is transient.

    `answerers` says who may approve: a list as in `Job.ask`, or a function from an `ApprovalRequest` to a list.
    """

    engine_spec = DurabilityEngineSpec(
        engine_name="AgentHub",
        durable_unit_noun="step",
        durable_container_noun="handler",
        codec=JSON_CODEC,
        serialization_failure=unstorable,
        # A run whose MCP steps are all recorded does not connect to the server.
        toolset_lifecycles={"function": "enter-always", "mcp": "enter-in-durable-unit", "dynamic": "enter-never"},
        control_flow_error_types=(Suspended,),
        # A token cancels an asyncio task, and the journal records the cancellation of a step.
        accepts_cancellation_token=True,
    )

    def __init__(
        self,
        *,
        name: str | None = None,
        stream: StreamOption = None,
        state: StateOption = None,
        cost: CostFunction | None = None,
        stall_timeout_s: float | None = DEFAULT_STALL_TIMEOUT_S,
        answerers: AnswerersOption = None,
        output: OutputMode | None = None,
        models: Mapping[str, Model] | None = None,
        event_stream_handler: EventStreamHandler[AgentDepsT] | None = None,
        **removed: Never,
    ) -> None:
        check_removed(removed, "AgentHubDurability")
        super().__init__(name=name, models=models, event_stream_handler=event_stream_handler)
        self._options = Options(state, cost, stall_timeout_s, answerers, output, stream)
        self._decisions: HookDecisions | None = None
        self._given_models = dict(models or {})
        self._given_handler = event_stream_handler
        # Each run in a handler has its own copy of the capability.
        self._run: Run | None = None
        self._agent_backend = StepBackend(self.name, None)

    @property
    def agent(self) -> AbstractAgent[AgentDepsT, Any] | None:
        view = super().agent
        return view.wrapped if isinstance(view, AgentView) else view

    @property
    def in_durable_context(self) -> bool:
        return running_job() is not None

    def get_durable_operation_backend(self) -> StepBackend:
        return StepBackend(self.name, self._run) if self._run else self._agent_backend

    def get_ordering(self) -> CapabilityOrdering:
        # The agent's own handlers decide first, and the task's caller gets the approvals that remain.
        ordering = super().get_ordering()
        return replace(ordering, wrapped_by=(*ordering.wrapped_by, HandleDeferredToolCalls))

    def register_model(self, model_id: str, model: Model) -> None:
        super().register_model(model_id, model)
        self._given_models[model_id] = model

    def for_agent(self, agent: AbstractAgent[AgentDepsT, Any]) -> AbstractCapability[AgentDepsT]:
        return copy.copy(self)._attach(agent, OutputValidators(agent, self))  # noqa: SLF001

    def _attach(self, agent: AbstractAgent[AgentDepsT, Any], validators: OutputValidators) -> AbstractCapability[Any]:
        # Not the name that the first run infers from a variable, which depends on the caller.
        self.name = self.name or agent.name or UNNAMED
        self._validators, self._agent_backend = validators, StepBackend(self.name, None)
        return super().for_agent(AgentView(agent))

    async def for_run(self, ctx: RunContext[AgentDepsT]) -> AbstractCapability[AgentDepsT]:
        if not self.in_durable_context or self.agent is None or not isinstance(ctx.model, Model):
            return self
        own = copy.copy(self)._begin(ctx, ctx.model)  # noqa: SLF001
        return own if is_wrapped(self, self.agent) else own._with_decisions()  # noqa: SLF001

    def _begin(self, ctx: RunContext[AgentDepsT], model: Model) -> Self:
        assert self.agent
        self._run, self._run_agent = Run(self.name, self._options, ctx), self.agent
        self._run.callbacks += [*self._validators.functions, *output_functions(self.agent.output_type)]
        self._leaf_numbers = itertools.count()
        self._given_models = dict(self._given_models)
        if not any(model is each for each in (self.agent.model, *self._given_models.values())):
            # Pydantic AI would build a model that has a name again for each step, with a new connection.
            self._given_models[ctx.model_id or RUN_MODEL_ID] = model
        super().__init__(name=self.name, models=self._given_models, event_stream_handler=self._given_handler)
        return self._bound_with(DISPATCHER)

    def _bound_with(self, toolset: Toolset) -> Self:
        # Searching the capabilities for durable operations takes milliseconds, and most agents have none.
        view = AgentView(self._run_agent, toolset, with_capabilities=self._agent_backend.has_operations)
        bound = super().for_agent(view)
        # The agent already has the capabilities that `for_agent` may add before this one.
        return cast(Self, bound.capabilities[-1] if isinstance(bound, CombinedCapability) else bound)

    def _with_decisions(self) -> AbstractCapability[AgentDepsT]:
        if not self._run or self._run.began_in_version_1:
            return self
        self._decisions = HookDecisions(self._run, self._dispatcher(), self._record_leaf)
        return CombinedCapability([self._decisions, self])

    def _dispatcher(self) -> Toolset:
        return super().get_wrapper_toolset(DISPATCHER) or DISPATCHER

    def get_wrapper_toolset(self, toolset: Toolset) -> Toolset | None:
        if not (run := self._run):
            return None
        return with_recorded_availability(run, toolset).visit_and_replace(self._record_leaf)

    def _record_leaf(self, leaf: Toolset) -> Toolset:
        run = self._run
        if not run or isinstance(leaf, ExternalToolset):
            return leaf
        if not isinstance(leaf, FunctionToolset):
            # Pydantic AI also records the list of an MCP or dynamic toolset, but refuses one without an id.
            with contextlib.suppress(UserError):
                if durable := BaseDurabilityCapability.get_wrapper_toolset(self._bound_with(leaf), leaf):
                    return durable
                # Replay version 1 has no step around the tools of other classes, so their own steps are not nested.
                if run.began_in_version_1:
                    return leaf
        else:
            run.functions.extend(tool.function for tool in leaf.tools.values())
            if prepares := [tool.prepare for tool in leaf.tools.values() if tool.prepare]:
                run.callbacks += prepares
                leaf = PreparedFunctions(leaf, run, f"functions-{next(self._leaf_numbers)}")
        return RecordedToolset(leaf, run, self._dispatcher())

    async def wrap_run(self, ctx: RunContext[AgentDepsT], *, handler: WrapRunHandler) -> AgentRunResult[Any]:
        if not (run := self._run):
            return await handler()
        run.showing.note_processors(capabilities_in(ctx.root_capability), self._decisions)
        with run.running(), replay_scope():
            try:
                async with run.steps.until_deadline(ctx, run.clock, *run.next_step("timed-out")):
                    result = await super().wrap_run(ctx, handler=handler)
            except Exception as error:
                await judge(run, error)
                raise
        return result if self._decisions else await run.showing.end(result)

    async def wrap_run_event_stream(
        self, ctx: RunContext[AgentDepsT], *, stream: AsyncIterable[AgentStreamEvent]
    ) -> AsyncIterable[AgentStreamEvent]:
        inner = cast(AsyncGenerator[AgentStreamEvent], super().wrap_run_event_stream(ctx, stream=stream))
        async with contextlib.aclosing(inner):
            async for event in self._run.showing.showing(ctx, inner) if self._run and not self._decisions else inner:
                yield event

    async def wrap_model_request(
        self, ctx: RunContext[AgentDepsT], *, request_context: ModelRequestContext, handler: WrapModelRequestHandler
    ) -> ModelResponse:
        request = self._registered(request_context)
        with setting(current_phase, RequestPhase(ctx.run_id)):
            return await super().wrap_model_request(ctx, request_context=request, handler=handler)

    async def after_model_request(
        self, ctx: RunContext[AgentDepsT], *, request_context: ModelRequestContext, response: ModelResponse
    ) -> ModelResponse:
        # This capability is the innermost, so the program's hooks follow.
        note_phase(is_sending=False)
        return await super().after_model_request(ctx, request_context=request_context, response=response)

    async def before_model_request(
        self, ctx: RunContext[AgentDepsT], request_context: ModelRequestContext
    ) -> ModelRequestContext:
        return await super().before_model_request(ctx, self._registered(request_context))

    async def prepare_model_request(
        self, ctx: RunContext[AgentDepsT], request_context: ModelRequestContext
    ) -> ModelRequestContext:
        return await super().prepare_model_request(ctx, self._registered(request_context))

    def _registered(self, request: ModelRequestContext) -> ModelRequestContext:
        """Steps run in this process, so they can use any model that a fallback or a hook selects."""
        if self._run and not is_durable(request.model):
            self.register_model(f"{RUN_MODEL_ID}-{id(request.model)}", request.model)
        return request

    def get_wrapper_model(self, model: Model) -> Model | None:
        # Pydantic AI calls this after the last hook of a request, and again inside the step.
        note_phase(is_sending=True)
        if not self._run or not self.in_durable_unit:
            return None
        return WatchedModel(model, self._run.showing, self._run.options.stream)

    async def wrap_output_process(
        self,
        ctx: RunContext[AgentDepsT],
        *,
        output_context: OutputContext,
        output: Any,
        handler: WrapOutputProcessHandler,
    ) -> Any:
        if self._run and output is None and not ctx.partial_output:
            check_empty_output(self._run, ctx.messages[-1])
        has_code = output_context.has_function or self._validators.may_exist
        if not self._run or ctx.partial_output or not (has_code or may_vary(output_context)):
            return await handler(output)
        return await processed(self._run, ctx, output_context, lambda: handler(output))

    async def wrap_output_validate(
        self,
        ctx: RunContext[AgentDepsT],
        *,
        output_context: OutputContext,
        output: Any,
        handler: WrapOutputValidateHandler,
    ) -> Any:
        if not self._run or ctx.partial_output:
            return await handler(output)
        return await validated(self._run, ctx, output_context, lambda: handler(output))

    async def after_tool_validate(
        self, ctx: RunContext[AgentDepsT], *, call: ToolCallPart, tool_def: ToolDefinition, args: ValidatedToolArgs
    ) -> ValidatedToolArgs:
        args = await super().after_tool_validate(ctx, call=call, tool_def=tool_def, args=args)
        if self._run and callable(self._run.options.answerers):
            self._run.validated[call.tool_name, call.args_as_json_str()] = args
        return args

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[AgentDepsT], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        run = self._run
        return (
            await ask_about_all(run, requests)
            if run and requests.approvals and consulting_run.get() is not run
            else None
        )

    async def wrap_tool_execute(
        self,
        ctx: RunContext[AgentDepsT],
        *,
        call: ToolCallPart,
        tool_def: ToolDefinition,
        args: ValidatedToolArgs,
        handler: WrapToolExecuteHandler,
    ) -> Any:
        """Keeps an answer in force, even if the rule that has required the approval decides differently in this run."""
        if not (run := self._run):
            return await handler(args)
        if has_earlier_question(run, call):
            # A journal of replay version 1 has the keys that follow from asking here.
            if not (ctx.tool_call_approved or run.began_in_version_1):
                raise ApprovalRequired
            if denial := await denial_of(run, call):
                return denial
        try:
            return await super().wrap_tool_execute(ctx, call=call, tool_def=tool_def, args=args, handler=handler)
        finally:
            run.approved.pop(call.tool_call_id, None)

    def get_default_conversation_id(self, run_id: str) -> str | None:
        return stable_id() if self.in_durable_context else None

    def get_run_clock(self) -> Callable[[], datetime] | None:
        return _waits.new_clock() if self.in_durable_context else None

    async def get_run_start_time(self, run_id: str) -> datetime | None:
        return await _waits.start_time(self.name) if self.in_durable_context else None

    async def durable_sleep(self, seconds: float) -> None:
        await (_waits.sleep(self._run, seconds) if self._run else super().durable_sleep(seconds))

    def external_event_waiter(self) -> _waits.InputWaiter | None:
        return _waits.InputWaiter(self._run) if self._run else None


def is_durable(model: Model) -> bool:
    """Whether the model already makes its requests in steps."""
    is_engine = type(model).__module__.startswith("pydantic_ai.durable_exec")
    return is_engine or (isinstance(model, WrapperModel) and is_durable(model.wrapped))
