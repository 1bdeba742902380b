"""Adapts the program's own middleware to the steps."""

import contextlib
import copy
from collections.abc import Iterator
from typing import Any

from langchain.agents.middleware import (
    AgentMiddleware,
    ExtendedModelResponse,
    HumanInTheLoopMiddleware,
    ModelRequest,
    ToolCallRequest,
)

from agenthub._workers.current import current_job, running_job
from agenthub.frameworks._shared.calling import dispatch, resolved
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks._shared.undeclared import Watch
from agenthub.frameworks.langchain._calls import Hook, Settings, is_in_turn, open_call
from agenthub.frameworks.langchain._decisions import attributes_in, is_built_in
from agenthub.frameworks.langchain._hooks import NODE_HOOKS, judge_error, overrides, recorded_hooks
from agenthub.frameworks.langchain._invocations import current_invocation
from agenthub.frameworks.langchain._middleware import Middleware, ModelSteps
from agenthub.frameworks.langchain._tools import Approvals

APPROVAL_HOOKS = "after_model", "aafter_model", "wrap_tool_call", "awrap_tool_call"
HOOKS = [name for name in vars(AgentMiddleware) if name.endswith(("_agent", "_model", "_call"))]


def adapted(middleware: Middleware, settings: Settings) -> Middleware:
    """A copy whose hooks call those of the original, so that the original keeps its own state."""
    recorded = {form: hook for name in NODE_HOOKS for form, hook in recorded_hooks(middleware, name, settings).items()}
    hooks = {name: getattr(middleware, name) for name in HOOKS} | recorded
    hooks |= keeping_commands(middleware, settings) | watching_tool_hooks(middleware)
    if isinstance(middleware, HumanInTheLoopMiddleware):
        hooks |= without_interrupts(middleware)
    clone, kind = copy.copy(middleware), type(middleware)
    vars(clone).update(hooks)
    # Unless the class has the async form, LangChain calls the sync form on the event loop, where a step can't block.
    if added := {name: hooks[name] for name in recorded if name not in NODE_HOOKS and not overrides(middleware, name)}:
        clone.__class__ = type(kind.__name__, (kind,), added)
    return clone


def has_own_model_hook(middleware: Middleware) -> bool:
    return not is_built_in(middleware) and any(overrides(middleware, f"{each}wrap_model_call") for each in ("", "a"))


@contextlib.contextmanager
def refusing_changes(middleware: Middleware) -> Iterator[None]:
    """A later run skips the hooks inside a finished step, so a counter in the middleware would start again."""
    call = open_call()
    watch = call and call.options.state is not False and Watch(call.job, middleware, lambda: attributes_in(middleware))
    yield
    for name in watch.lost() if watch else ():
        change = f"{middleware.name} has changed its attribute {name!r}, which a later run would lack"
        cure = "keep it as plain data in the agent's state, or in a context that `state` declares"
        raise refuse(current_job(), f"{change}: {cure}")


@contextlib.contextmanager
def judging_errors(middleware: Middleware, handler: Hook) -> Iterator[Hook]:
    """Gives the handler for a `wrap_*` hook. An error is the hook's own unless its last call of the handler has failed."""
    if not running_job() or is_built_in(middleware):
        yield handler
        return
    is_own = True

    async def call(request: object) -> object:
        nonlocal is_own
        is_own = False
        response = await resolved(handler(request))
        is_own = True
        return response

    try:
        yield lambda request: dispatch(call(request))
    except Exception as error:
        if is_own:
            judge_error(error)
        raise


def watching_tool_hooks(middleware: Middleware) -> dict[str, Hook]:
    def wrap_tool_call(request: ToolCallRequest, handler: Hook) -> Any:
        with refusing_changes(middleware), judging_errors(middleware, handler) as inner:
            return middleware.wrap_tool_call(request, inner)

    async def awrap_tool_call(request: ToolCallRequest, handler: Hook) -> Any:
        with refusing_changes(middleware), judging_errors(middleware, handler) as inner:
            return await middleware.awrap_tool_call(request, inner)

    return {"wrap_tool_call": wrap_tool_call, "awrap_tool_call": awrap_tool_call}


def keeping_commands(middleware: Middleware, settings: Settings) -> dict[str, Hook]:
    """Outer middleware does not see the `Command` of an `ExtendedModelResponse`, but the step must record it.

    The hooks begin the step if necessary, because Deep Agents moves some middleware before `ModelSteps`.
    """
    steps = ModelSteps(settings)

    def kept(response: Any) -> Any:
        if not (call := open_call()) or not isinstance(response, ExtendedModelResponse):
            return response
        call.commands += filter(None, [response.command])
        return response.model_response

    def restarting(handler: Hook) -> Hook:
        def call_inner(request: ModelRequest[Any]) -> Any:
            # Only the last try of a retrying middleware counts.
            if call := open_call():
                call.commands.clear()
            return handler(request)

        return call_inner

    def wrap_model_call(request: ModelRequest[Any], handler: Hook) -> Any:
        def inside_step(own: ModelRequest[Any]) -> Any:
            with refusing_changes(middleware), judging_errors(middleware, handler) as inner:
                return kept(middleware.wrap_model_call(own, restarting(inner)))

        return steps.wrap_model_call(request, inside_step)

    async def awrap_model_call(request: ModelRequest[Any], handler: Hook) -> Any:
        async def inside_step(own: ModelRequest[Any]) -> Any:
            with refusing_changes(middleware), judging_errors(middleware, handler) as inner:
                return kept(await middleware.awrap_model_call(own, restarting(inner)))

        return await steps.awrap_model_call(request, inside_step)

    return {"wrap_model_call": wrap_model_call, "awrap_model_call": awrap_model_call}


def without_interrupts(middleware: Approvals) -> dict[str, Hook]:
    """In a handler, `ToolSteps` applies the rules of the middleware."""
    for name in APPROVAL_HOOKS:
        if getattr(type(middleware), name) is not getattr(HumanInTheLoopMiddleware, name):
            raise TypeError(f"{middleware.name} overrides `{name}`: list it before `*durable()`, and use `run_turn`")

    def after_model(state: Any, runtime: Any) -> Any:
        if not running_job():
            return middleware.after_model(state, runtime)
        # A forked sub-agent may get this middleware without its `ToolSteps`.
        if not is_in_turn():
            current_invocation().rules[id(middleware.interrupt_on)] = middleware.interrupt_on
        return None

    async def aafter_model(state: Any, runtime: Any) -> Any:
        return after_model(state, runtime)

    def wrap_tool_call(request: ToolCallRequest, handler: Hook) -> Any:
        return handler(request) if running_job() else middleware.wrap_tool_call(request, handler)

    async def awrap_tool_call(request: ToolCallRequest, handler: Hook) -> Any:
        return await (handler(request) if running_job() else middleware.awrap_tool_call(request, handler))

    return {hook.__name__: hook for hook in (after_model, aafter_model, wrap_tool_call, awrap_tool_call)}
