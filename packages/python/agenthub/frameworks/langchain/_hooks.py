"""Runs the `before_*` and `after_*` hooks of middleware as steps, because a guardrail must decide only once."""

import contextlib
import copy
import functools
from collections.abc import Callable
from typing import Any

from langchain.agents.middleware import AgentMiddleware, SummarizationMiddleware
from langchain_core.messages import BaseMessage
from langchain_core.runnables import Runnable

from agenthub._workers.current import running_job
from agenthub._workers.job import Job
from agenthub.frameworks._shared import mark_permanent, resolved
from agenthub.frameworks._shared.snapshots import Snapshot
from agenthub.frameworks.langchain._calls import Call, Hook, Settings, blocking, is_in_turn
from agenthub.frameworks.langchain._errors import is_verdict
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


async def hook_step(
    job: Job, middleware: Middleware, name: str, settings: Settings, hook: Hook, state: Any, injected: dict[str, Any]
) -> Any:
    if is_in_turn():
        # The step of the node takes the place of this one.
        try:
            return await resolved(hook(state, **injected))
        except Exception as error:
            if is_verdict(error):
                mark_permanent(error)
            raise
    call = Call(job, state, settings, middleware.name)
    call.functions = [hook]
    if runtime := injected.get("runtime"):
        injected = injected | {"runtime": runtime.override(**call.effects.overrides)}
    function = functools.partial(hook, state, **injected)
    if isinstance(middleware, SummarizationMiddleware) and name == "before_model":
        step = f"summary{call.suffix}"
        return await call.step(call.run.model, step, function, call.run.counted_key(step))
    if call.run.is_legacy:
        return await resolved(function())
    return await decided(call, f"{name}:{middleware.name}{call.suffix}", middleware, function, state["messages"])


async def decided(call: Call, step: str, middleware: Middleware, function: Hook, messages: list[BaseMessage]) -> Any:
    """A hook that changes its middleware or returns a resource is called in each run, but its first decision counts."""
    live: Any = None

    async def decide() -> object:
        nonlocal live
        has_changed, before = watch_attributes(middleware), copy.deepcopy(list(map(editable_fields, messages)))
        with call.marking_errors():
            live = await resolved(function())
        update = storable_part(call, live) if isinstance(live, dict) else live
        has_resource = isinstance(live, dict) and len(update) < len(live)
        pairs = enumerate(zip(before, map(editable_fields, messages), strict=False))
        edits = [[index, new] for index, (old, new) in pairs if old != new]
        return {"update": update, "edits": edits, "repeats": has_resource or has_changed()}

    call.results.refer_to(messages)
    outcome = await call.step(call.run.decide, step, decide, call.run.counted_key(step), is_permanent=is_verdict)
    if outcome["repeats"] and not call.has_run:
        live = await resolved(function())
    for index, fields in outcome["edits"]:
        vars(messages[index]).update(fields)
    if outcome["repeats"] and isinstance(live, dict) and isinstance(outcome["update"], dict):
        return {key: live[key] for key in live.keys() - storable_part(call, live).keys()} | outcome["update"]
    return outcome["update"]


def editable_fields(message: BaseMessage) -> dict[str, Any]:
    """Guardrails often change a message in place."""
    return {name: each for name, each in message if name not in ("id", "artifact")}


def is_built_in(middleware: Middleware) -> bool:
    """The classes that LangChain's decorators create are in the module of their base."""
    module = type(middleware).__module__
    return module.startswith(("langchain", "deepagents.")) and module != AgentMiddleware.__module__


def watch_attributes(middleware: Middleware) -> Callable[[], bool]:
    """Returns a function that says whether the program's middleware has changed itself since. Models have caches."""

    def snapshot() -> Snapshot:
        own = {} if is_built_in(middleware) else vars(middleware).copy()
        return Snapshot(
            {name: each for name, each in own.items() if name != "tools" and not isinstance(each, Runnable)},
            lambda _: False,
        )

    before = snapshot()
    return lambda: bool(snapshot().changed_since(before))


def storable_part(call: Call, update: dict[str, Any]) -> dict[str, Any]:
    part = {}
    for key, value in update.items():
        with contextlib.suppress(RecursionError, TypeError, ValueError):
            call.results.dump(value)
            part[key] = value
    return part
