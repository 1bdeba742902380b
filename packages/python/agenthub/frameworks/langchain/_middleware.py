"""The middleware for `create_agent`."""

import contextlib
import copy
import functools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from langchain.agents.middleware import (
    AgentMiddleware,
    ExtendedModelResponse,
    HumanInTheLoopMiddleware,
    ModelRequest,
    ModelResponse,
    SummarizationMiddleware,
    ToolCallRequest,
)
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, ToolCall, ToolMessage
from langgraph.types import Command, interrupt

from agenthub._base.errors import StepMisuse
from agenthub._workers.current import running_job
from agenthub.frameworks._approvals import approval_question, approve, is_answered
from agenthub.frameworks._steps import can_wait
from agenthub.frameworks.langchain._calls import Call, wrapping_signals
from agenthub.frameworks.langchain._listener import current_listener

Middleware = AgentMiddleware[Any, Any, Any]
Approvals = HumanInTheLoopMiddleware[Any, Any, Any]
Hook = Callable[..., Any]

APPROVAL_HOOKS = "after_model", "aafter_model", "wrap_tool_call", "awrap_tool_call"
HOOKS = [name for name in vars(AgentMiddleware) if name.endswith(("_agent", "_model", "_call"))]


def durable(middleware: Iterable[Middleware] = (), *, types: Iterable[type] = ()) -> list[Middleware]:
    """The `middleware` for `create_agent`, with which an agent in a handler records its model and tool calls as steps.

    The agent also streams its text, reports its tokens as cost, and sends the approvals of `HumanInTheLoopMiddleware`
    through `Job.ask`. Outside a handler, it is unchanged.

    Pass all other middleware of the agent, whose retries and fallbacks then take place inside the steps. `types` are
    the Pydantic models, data classes and enums that tools return as artifacts or in a `Command`.
    """
    given, known = list(middleware), list(types)
    if any(isinstance(each, ModelSteps) for each in given):
        raise TypeError("the middleware is durable already: call `durable` only once")
    approvals = [each for each in given if isinstance(each, HumanInTheLoopMiddleware)]
    # In this mode, the approval covers the call as the middleware before it has changed it.
    start = max((given.index(each) + 1 for each in approvals if each.interrupt_mode == "per_call"), default=0)
    inner = [adapted(each, known) for each in given]
    return [ModelSteps(known), *inner[:start], ToolSteps(known, approvals), *inner[start:], Innermost()]


class ModelSteps(Middleware):
    """The outermost layer around the model."""

    def __init__(self, types: Sequence[type]) -> None:
        self._types = types

    def wrap_model_call(self, request: ModelRequest[Any], handler: Hook) -> Any:
        if not (call := counted_call(request.state, [*self._types, *schemas_of(request)])):
            return handler(request)
        with call.keys.model_call(request.state["messages"]):
            return response_of(call, call.step(f"model{call.keys.suffix}", lambda: finish(call, handler(request))))

    async def awrap_model_call(self, request: ModelRequest[Any], handler: Hook) -> Any:
        if not (call := counted_call(request.state, [*self._types, *schemas_of(request)])):
            return await handler(request)

        async def run() -> object:
            return finish(call, await handler(request))

        with call.keys.model_call(request.state["messages"]):
            return response_of(call, await call.astep(f"model{call.keys.suffix}", run))


def counted_call(state: Any, types: Sequence[type]) -> Call | None:
    """A call whose step is identified by its occurrence. In `run_turn`, the step of the node takes its place."""
    call = (job := running_job()) and Call(job, state, types)
    return call if call and not call.is_in_turn else None


def schemas_of(request: ModelRequest[Any]) -> list[type]:
    strategies = getattr(request.response_format, "schema_specs", [request.response_format])
    return [schema for each in strategies if isinstance(schema := getattr(each, "schema", None), type)]


def finish(call: Call, response: ModelResponse[Any]) -> object:
    """Emits the text that was not streamed, and returns the result of the step."""
    if not (call.is_nested or call.has_streamed) and response.structured_response is None:
        for message in response.result:
            if isinstance(message, AIMessage) and message.text:
                call.job.emit(str(message.text))
    return {"response": response, "commands": call.commands}


def response_of(call: Call, result: Any) -> ExtendedModelResponse[Any]:
    call.keys.expect(result["response"].result)
    updates = [item for command in result["commands"] for item in dict(command.update or {}).items()]
    return ExtendedModelResponse(result["response"], Command(update=updates) if updates else None)


class ToolSteps(Middleware):
    """Asks for the approval of a tool call, and then runs the call as a step."""

    def __init__(self, types: Sequence[type], approvals: Sequence[Approvals]) -> None:
        self._types = types
        self._approvals = approvals

    def wrap_tool_call(self, request: ToolCallRequest, handler: Hook) -> Any:
        if not (job := running_job()):
            return handler(request)
        call, tool = Call(job, request.state, self._types), request.tool_call
        key = call.keys.take(tool, call.node_task)
        if self._needs_approval(call, request, key) and not ask(call, tool, key):
            return refusal(tool)
        return call.step(step_name(request), lambda: handler(request), key)

    async def awrap_tool_call(self, request: ToolCallRequest, handler: Hook) -> Any:
        if not (job := running_job()):
            return await handler(request)
        call, tool = Call(job, request.state, self._types), request.tool_call
        key = call.keys.take(tool, call.node_task)
        is_needed = self._needs_approval(call, request, key)
        if is_needed if isinstance(is_needed, bool) else await is_needed:
            answer = ask(call, tool, key)
            if not (answer if call.is_in_turn else await answer):
                return refusal(tool)
        return await call.astep(step_name(request), lambda: handler(request), key)

    def _needs_approval(self, call: Call, request: ToolCallRequest, key: str) -> Any:
        """A bool or, on an event loop, perhaps a coroutine for one."""
        name = request.tool_call["name"]
        rules = [rule for each in self._approvals if (rule := each.interrupt_on.get(name))]

        def decide() -> bool:
            applying = [rule for rule in rules if not (when := rule.get("when")) or when(request)]
            if any(not {"approve", "reject"} <= set(rule["allowed_decisions"]) for rule in applying):
                raise StepMisuse(f"the approval of {name!r} is yes or no: allow the decisions 'approve' and 'reject'")
            if applying and call.is_nested and not call.is_in_turn and not can_wait():
                raise StepMisuse(f"an agent inside a tool can't ask for the approval of {name!r}: make it a sub-task")
            return bool(applying)

        # If `when` decided differently in a later run, a refused call would be executed.
        if not any(rule.get("when") for rule in rules):
            return decide()
        if call.is_in_turn:
            return is_answered(call.job, name, key, request.tool_call["args"]) or decide()
        return call.job.step(f"needs-approval:{name}", decide, key=key)


def step_name(request: ToolCallRequest) -> str:
    """A model may invent a name of any length."""
    return f"tool:{request.tool_call['name'].encode(errors='replace')[:200].decode(errors='ignore')}"


def ask(call: Call, tool: ToolCall, key: str) -> Any:
    if call.is_in_turn:
        return interrupt(approval_question(tool["name"], key, tool["args"]), response_schema=bool)
    return approve(call.job, tool["name"], key, tool["args"])


def refusal(tool: ToolCall) -> ToolMessage:
    text = f"User rejected the tool call for `{tool['name']}`. The tool was not executed. Do not retry this call."
    return ToolMessage(text, name=tool["name"], tool_call_id=tool["id"], status="error")


class Innermost(Middleware):
    """Streams only the agent's own model, and hides the SDK's signals from middleware that catches errors."""

    def wrap_model_call(self, request: ModelRequest[Any], handler: Hook) -> Any:
        with inside_step(request) as streamed:
            return handler(streamed)

    async def awrap_model_call(self, request: ModelRequest[Any], handler: Hook) -> Any:
        with inside_step(request) as streamed:
            return await handler(streamed)

    def wrap_tool_call(self, request: ToolCallRequest, handler: Hook) -> Any:
        with wrapping_signals() if running_job() else contextlib.nullcontext():
            return handler(request)

    async def awrap_tool_call(self, request: ToolCallRequest, handler: Hook) -> Any:
        with wrapping_signals() if running_job() else contextlib.nullcontext():
            return await handler(request)


@contextlib.contextmanager
def inside_step(request: ModelRequest[Any]) -> Iterator[ModelRequest[Any]]:
    listener, model = current_listener.get(), request.model
    # A structured response may arrive as text.
    is_streaming = bool(listener and not listener.is_in_turn and not listener.is_nested and not request.response_format)
    if listener and isinstance(model, BaseChatModel):
        # With a custom URL, ChatOpenAI does not ask for the usage of a stream by default.
        settings = {"stream_usage": True} if getattr(model, "stream_usage", False) is None else {}
        if is_streaming and not model.disable_streaming and "streaming" not in model.model_fields_set:
            settings["streaming"] = True
        request = request.override(model=model.model_copy(update=settings))
    if not listener or listener.is_in_turn:
        yield request
        return
    listener.is_streaming, listener.has_streamed = is_streaming, False
    try:
        with wrapping_signals():
            yield request
    finally:
        listener.is_streaming = False


def adapted(middleware: Middleware, types: Sequence[type]) -> Middleware:
    """A copy whose hooks call those of the original, so that the original keeps its own state."""
    hooks = {name: getattr(middleware, name) for name in HOOKS} | keeping_commands(middleware)
    if isinstance(middleware, SummarizationMiddleware):
        hooks |= summary_steps(middleware, types)
    if isinstance(middleware, HumanInTheLoopMiddleware):
        hooks |= without_interrupts(middleware)
    clone = copy.copy(middleware)
    vars(clone).update(hooks)
    return clone


def keeping_commands(middleware: Middleware) -> dict[str, Hook]:
    """Outer middleware does not see the `Command` of an `ExtendedModelResponse`, but the step must record it."""

    def commands() -> list[Command[Any]] | None:
        call = current_listener.get()
        return call.commands if isinstance(call, Call) and not call.is_in_turn else None

    def kept(response: Any) -> Any:
        if (pending := commands()) is None or not isinstance(response, ExtendedModelResponse):
            return response
        pending += filter(None, [response.command])
        return response.model_response

    def restarting(handler: Hook) -> Hook:
        def call_inner(request: ModelRequest[Any]) -> Any:
            # Only the last try of a retrying middleware counts.
            (commands() or []).clear()
            return handler(request)

        return call_inner

    def wrap_model_call(request: ModelRequest[Any], handler: Hook) -> Any:
        return kept(middleware.wrap_model_call(request, restarting(handler)))

    async def awrap_model_call(request: ModelRequest[Any], handler: Hook) -> Any:
        return kept(await middleware.awrap_model_call(request, restarting(handler)))

    return {"wrap_model_call": wrap_model_call, "awrap_model_call": awrap_model_call}


def summary_steps(middleware: Middleware, types: Sequence[type]) -> dict[str, Hook]:
    @functools.wraps(middleware.before_model)
    def before_model(state: Any, **injected: Any) -> Any:
        summarize = functools.partial(middleware.before_model, state, **injected)
        call = counted_call(state, types)
        return call.step(f"summary{call.keys.suffix}", summarize) if call else summarize()

    @functools.wraps(middleware.abefore_model)
    async def abefore_model(state: Any, **injected: Any) -> Any:
        summarize = functools.partial(middleware.abefore_model, state, **injected)
        call = counted_call(state, types)
        return await (call.astep(f"summary{call.keys.suffix}", summarize) if call else summarize())

    return {"before_model": before_model, "abefore_model": abefore_model}


def without_interrupts(middleware: Approvals) -> dict[str, Hook]:
    """In a handler, `ToolSteps` applies the rules of the middleware."""
    for name in APPROVAL_HOOKS:
        if getattr(type(middleware), name) is not getattr(HumanInTheLoopMiddleware, name):
            raise TypeError(f"{middleware.name} overrides `{name}`: list it before `*durable()`, and use `run_turn`")

    def after_model(state: Any, runtime: Any) -> Any:
        return None if running_job() else middleware.after_model(state, runtime)

    async def aafter_model(state: Any, runtime: Any) -> Any:
        return after_model(state, runtime)

    def wrap_tool_call(request: ToolCallRequest, handler: Hook) -> Any:
        return handler(request) if running_job() else middleware.wrap_tool_call(request, handler)

    async def awrap_tool_call(request: ToolCallRequest, handler: Hook) -> Any:
        return await (handler(request) if running_job() else middleware.awrap_tool_call(request, handler))

    return {hook.__name__: hook for hook in (after_model, aafter_model, wrap_tool_call, awrap_tool_call)}
