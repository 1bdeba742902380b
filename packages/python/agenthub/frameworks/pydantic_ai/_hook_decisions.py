"""Keeps in force what the program's hooks have decided about a call.

Hooks run in every run of the handler, because they may build state in memory. If they let a call pass, its step is the
record of that decision. If they block the call, or reject its result, a further step records that.
"""

from collections.abc import AsyncIterable, Awaitable, Callable
from typing import Any

from pydantic_ai import (
    AgentRunResult,
    AgentStreamEvent,
    ApprovalRequired,
    DeferredToolRequests,
    DeferredToolResults,
    ModelResponse,
    ModelRetry,
    RunContext,
    ToolCallPart,
    ToolDefinition,
)
from pydantic_ai.capabilities import (
    AbstractCapability,
    CapabilityOrdering,
    HandleDeferredToolCalls,
    RawToolArgs,
    ValidatedToolArgs,
    WrapModelRequestHandler,
    WrapRunHandler,
    WrapToolExecuteHandler,
    WrapToolValidateHandler,
)
from pydantic_ai.exceptions import RetryModelRequest, SkipToolExecution
from pydantic_ai.models import ModelRequestContext

from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.refusals import is_signal
from agenthub.frameworks._shared.steps import is_recorded
from agenthub.frameworks.pydantic_ai._approvals import ask_about_all
from agenthub.frameworks.pydantic_ai._decisions import (
    INSTRUCTIONS,
    STOPPED,
    Outcome,
    decide,
    keep,
    outcome_of,
    repeat_stop,
)
from agenthub.frameworks.pydantic_ai._failures import is_from_hook
from agenthub.frameworks.pydantic_ai._model_steps import recorded_response
from agenthub.frameworks.pydantic_ai._run import MODEL_CALL, GuardedCall, Run, consulting_run
from agenthub.frameworks.pydantic_ai._toolsets import Toolset
from agenthub.frameworks.pydantic_ai._validation import place_of_call, validated_arguments


class HookDecisions(AbstractCapability[Any]):
    """Encloses the other capabilities of one run."""

    def __init__(self, run: Run, dispatcher: Toolset, record_leaf: Callable[[Toolset], Toolset]) -> None:
        self._run, self._dispatcher, self._record_leaf = run, dispatcher, record_leaf

    def get_ordering(self) -> CapabilityOrdering:
        return CapabilityOrdering(position="outermost")

    def get_wrapper_toolset(self, toolset: Toolset) -> Toolset:
        """Records the toolsets that other capabilities have added in this method."""
        return toolset.visit_and_replace(self._record_leaf)

    async def wrap_run(self, ctx: RunContext[Any], *, handler: WrapRunHandler) -> AgentRunResult[Any]:
        try:
            result = await handler()
        except Exception as error:
            if is_from_hook(error):
                await keep(self._run, self._run.next_step(STOPPED), Outcome(error=error))
            raise
        await repeat_stop(self._run)
        return await self._run.showing.end(result)

    @property
    def has_wrap_run_event_stream(self) -> bool:
        """Otherwise every request would need a model that streams. The events of tools arrive in any case."""
        return False

    def wrap_run_event_stream(
        self, ctx: RunContext[Any], *, stream: AsyncIterable[AgentStreamEvent]
    ) -> AsyncIterable[AgentStreamEvent]:
        return self._run.showing.showing(ctx, stream)

    async def wrap_model_request(
        self, ctx: RunContext[Any], *, request_context: ModelRequestContext, handler: WrapModelRequestHandler
    ) -> ModelResponse:
        def recorded() -> Awaitable[Any] | None:
            return recorded_response(self._run) if self._run.has_record("model") else None

        place = str(ctx.run_step)
        self._run.showing.held = None
        response: ModelResponse = await self._guard(
            "model", place, MODEL_CALL, lambda: handler(request_context), recorded
        )
        self._run.last_calls, self._run.asked = response.tool_calls, set()
        return response

    async def wrap_tool_validate(
        self,
        ctx: RunContext[Any],
        *,
        call: ToolCallPart,
        tool_def: ToolDefinition,
        args: RawToolArgs,
        handler: WrapToolValidateHandler,
    ) -> Any:
        return await validated_arguments(self._run, ctx, call, lambda: handler(args))

    async def wrap_tool_execute(
        self,
        ctx: RunContext[Any],
        *,
        call: ToolCallPart,
        tool_def: ToolDefinition,
        args: ValidatedToolArgs,
        handler: WrapToolExecuteHandler,
    ) -> Any:
        # Pydantic AI's own tools, such as the search for tools, have a kind and no step.
        if tool_def.durable is False or tool_def.tool_kind:
            return await handler(args)

        async def replay(name: str) -> Any:
            assert ctx.tool_manager and ctx.tool_manager.tools and ctx.root_capability
            result = await self._dispatcher.call_tool(name, args, ctx, ctx.tool_manager.tools[call.tool_name])
            after = ctx.root_capability.after_tool_execute
            raise SkipToolExecution(await after(ctx, call=call, tool_def=tool_def, args=args, result=result))

        def recorded() -> Awaitable[Any] | None:
            return replay(name) if (name := self._run.recorded_tool(call.tool_name, call.tool_call_id)) else None

        return await self._guard(call.tool_name, place_of_call(ctx), call.tool_call_id, lambda: handler(args), recorded)

    async def _guard(
        self,
        name: str,
        place: str,
        call_id: str | None,
        hooks: Callable[[], object],
        recorded: Callable[[], Awaitable[Any] | None],
    ) -> Any:
        """`recorded` gives the result of the call's own step, if an earlier run has let the call pass."""
        run = self._run
        blocked, rejected = run.next_step(f"blocked:{name}", place), run.next_step(f"rejected:{name}", place)
        call = run.calls[call_id] = GuardedCall(is_recorded(run.job, *blocked), run.has_failed(*blocked))
        try:
            outcome = await outcome_of(hooks, (Exception,))
        finally:
            run.calls.pop(call_id, None)
        error = call.signal or outcome.error
        if error and is_signal(error):
            raise error
        if call.was_blocked:
            return await keep(run, blocked, outcome)
        is_instruction = isinstance(error, INSTRUCTIONS)
        if isinstance(error, ApprovalRequired | RetryModelRequest) or (
            error and not is_instruction and not is_from_hook(error)
        ):
            raise error
        if not call.has_step:
            return await (recorded() or keep(run, blocked, outcome))
        # The step of a tool has its own instructions.
        is_rejected = error and (not is_instruction or (call_id is MODEL_CALL and isinstance(error, ModelRetry)))
        if is_rejected or is_recorded(run.job, *rejected):
            return await keep(run, rejected, outcome)
        return outcome.get()

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[Any], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        """Calls the agent's own handlers in a step, because they may ask a person or execute a call."""
        run, root = self._run, ctx.root_capability
        has_handler = any(isinstance(each, HandleDeferredToolCalls) for each in ctx.capabilities.values())
        if not root or not has_handler or consulting_run.get() is run:
            return None

        async def consult() -> DeferredToolResults:
            with setting(consulting_run, run):
                return await root.handle_deferred_tool_calls(ctx, requests=requests) or DeferredToolResults()

        first = next(iter([*requests.approvals, *requests.calls]), None)
        place = f"{ctx.run_step}/{first.tool_call_id if first else ''}"
        results: DeferredToolResults = await decide(run, run.next_step("deferred-calls", place), consult)
        if remaining := requests.remaining(results):
            results.update(await ask_about_all(run, remaining))
        return results if results != DeferredToolResults() else None
