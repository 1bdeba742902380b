"""Runs the `before_*` and `after_*` hooks of middleware as steps, because a guardrail must decide only once."""

import functools
from typing import Any

from langchain.agents.middleware import AgentMiddleware, SummarizationMiddleware
from langgraph.errors import GraphBubbleUp

from agenthub._tasks.failures import mark_permanent
from agenthub._workers.current import running_job
from agenthub._workers.job import Job
from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks.langchain._calls import Call, Hook, Settings, blocking, is_in_turn
from agenthub.frameworks.langchain._decisions import decided
from agenthub.frameworks.langchain._errors import is_final_in_hook
from agenthub.frameworks.langchain._middleware import Middleware

NODE_HOOKS = "before_agent", "before_model", "after_model", "after_agent"
# Their hooks depend only on the state, or open resources that each run needs.
REPEATABLE = {
    f"langchain.agents.middleware.{name}"
    for name in ("human_in_the_loop", "model_call_limit", "pii", "shell_tool", "todo", "tool_call_limit", "tool_search")
}


def overrides(middleware: Middleware, name: str) -> bool:
    return getattr(type(middleware), name) is not getattr(AgentMiddleware, name)


def recorded_hooks(middleware: Middleware, name: str, settings: Settings) -> dict[str, Hook]:
    """The sync and the async form of one hook, or nothing if it needs no step."""
    forms = [getattr(middleware, each) for each in (name, f"a{name}") if overrides(middleware, each)]
    if all(each.__module__ in REPEATABLE for each in forms):
        return {}

    @functools.wraps(forms[0])
    def in_thread(state: Any, **injected: Any) -> Any:
        if not (job := running_job()):
            return forms[0](state, **injected)
        return blocking(job, hook_step, middleware, name, settings, forms[0], state, injected)

    @functools.wraps(forms[-1])
    async def on_loop(state: Any, **injected: Any) -> Any:
        if not (job := running_job()):
            return await resolved(forms[-1](state, **injected))
        return await hook_step(job, middleware, name, settings, forms[-1], state, injected)

    return {name: in_thread, f"a{name}": on_loop}


def judge_error(error: Exception) -> None:
    """For a hook without a step of its own."""
    if not isinstance(error, GraphBubbleUp) and is_final_in_hook(error):
        mark_permanent(error)


async def call_without_step(hook: Hook) -> Any:
    try:
        return await resolved(hook())
    except Exception as error:
        judge_error(error)
        raise


async def hook_step(
    job: Job, middleware: Middleware, name: str, settings: Settings, hook: Hook, state: Any, injected: dict[str, Any]
) -> Any:
    if is_in_turn():
        # The step of the node takes the place of this one.
        return await call_without_step(functools.partial(hook, state, **injected))
    call = Call(job, state, settings, middleware.name)
    call.functions = [getattr(hook, "__func__", hook)]
    if runtime := injected.get("runtime"):
        injected = injected | {"runtime": runtime.override(**call.effects.overrides)}
    function = functools.partial(hook, state, **injected)
    if isinstance(middleware, SummarizationMiddleware) and name == "before_model":
        step = f"summary{call.suffix}"
        return await call.step(call.run.model, step, function, call.run.counted_key(step))
    if call.run.began_in_version_1:
        return await call_without_step(function)
    return await decided(call, f"{name}:{middleware.name}{call.suffix}", middleware, function, state)
