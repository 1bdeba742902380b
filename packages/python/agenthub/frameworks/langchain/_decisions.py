"""Records the outcome of a hook, and notices the effects of a hook that no record can repeat."""

import contextlib
import copy
from collections.abc import Callable
from typing import Any, get_type_hints

from langchain.agents.middleware import AgentMiddleware
from langchain_core.messages import BaseMessage
from langchain_core.runnables import Runnable
from langgraph.channels import UntrackedValue
from langgraph.runtime import get_runtime

from agenthub.frameworks._shared import closures
from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks._shared.identity import snapshot_types
from agenthub.frameworks._shared.refusals import run_of
from agenthub.frameworks._shared.repeats import call_again
from agenthub.frameworks._shared.snapshots import Snapshot
from agenthub.frameworks._shared.state import state_for
from agenthub.frameworks._shared.steps import next_step_id
from agenthub.frameworks._shared.values import dump_value
from agenthub.frameworks.langchain._calls import Call, Hook
from agenthub.frameworks.langchain._errors import is_final_in_hook
from agenthub.frameworks.langchain._middleware import Middleware


async def decided(call: Call, step: str, middleware: Middleware, function: Hook, state: Any) -> Any:
    """A hook that changes objects in memory or returns a resource is called in each run, but its first decision counts."""
    live: Any = None
    messages, context = list(state["messages"]), get_runtime().context
    kind, _ = kinds = snapshot_types(call.job)

    async def decide() -> object:
        nonlocal live
        fields, enclosed = copy.deepcopy(list(map(editable_fields, messages))), closures.hashes_of(call.functions, kind)
        watches = (
            watch(kind, lambda: attributes_in(middleware)),
            watch(kind, lambda: state | {"messages": list(map(id, state["messages"]))}),
        )
        changes_context = watch(kind, lambda: {"context": context})
        with call.marking_errors():
            live = await resolved(function())
        variables, resources = closures.changed(enclosed, call.functions, kind), resources_in(middleware, live)
        repeats = bool(resources) or any(has_changed() for has_changed in watches)
        repeats |= changes_context() and (bool(variables) or not call.options.state)
        # Such a hook changes the context again, so its step must not.
        if repeats and (tracked := state_for(call.job, context, None)):
            tracked.end(run_of(call.job).scope().id)
        pairs = enumerate(zip(fields, map(editable_fields, messages), strict=True))
        return {
            "update": {key: live[key] for key in live if key not in resources} if resources else live,
            "edits": [[index, new] for index, (old, new) in pairs if old != new],
            "repeats": repeats,
            "closures": variables,
        }

    async def repeat() -> object:
        with call.listening():
            return await resolved(function())

    call.results.refer_to(messages)
    step_id = next_step_id(call.job, step, key := call.run.counted_key(step))
    outcome = await call.step(call.run.decide, step, decide, key, is_permanent=is_final_in_hook, hook=repeat)
    losses = (closures.lost(outcome["closures"], call.functions, each) for each in kinds)
    if not call.has_run and (outcome["repeats"] or any(losses)):
        live = await call_again(call.job, step_id, step, repeat)
    for index, fields in outcome["edits"]:
        vars(messages[index]).update(fields)
    update = outcome["update"]
    return resources_in(middleware, live) | update if outcome["repeats"] and isinstance(update, dict) else update


def editable_fields(message: BaseMessage) -> dict[str, Any]:
    """Guardrails often change a message in place."""
    return {name: each for name, each in message if name not in ("id", "artifact")}


def is_built_in(middleware: Middleware) -> bool:
    """The classes that LangChain's decorators create are in the module of their base."""
    module = type(middleware).__module__
    return module.startswith(("langchain", "deepagents.")) and module != AgentMiddleware.__module__


def attributes_in(middleware: Middleware) -> dict[str, Any]:
    """What the program's middleware may change in itself. Models have caches."""
    own = {} if is_built_in(middleware) else vars(middleware).copy()
    return {name: each for name, each in own.items() if name != "tools" and not isinstance(each, Runnable)}


def watch(kind: type[Snapshot], read: Callable[[], dict[str, Any]]) -> Callable[[], bool]:
    before = kind(read(), lambda _: False)
    return lambda: bool(kind(read(), lambda _: False).changed_since(before))


def resources_in(middleware: Middleware, update: object) -> dict[str, Any]:
    """The values that can't be stored, and those that a checkpointer must not store either, such as credentials."""
    if not isinstance(update, dict):
        return {}
    resources, hints = dict(update), get_type_hints(middleware.state_schema, include_extras=True)
    resources.pop("messages", None)
    for key, value in resources.copy().items():
        if UntrackedValue.__name__ not in repr(hints.get(key)):
            with contextlib.suppress(TypeError):
                dump_value(value)
                del resources[key]
    return resources
