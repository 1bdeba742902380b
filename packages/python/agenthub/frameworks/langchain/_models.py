"""Runs a call of the agent's model as a step."""

import contextlib
import itertools
from collections.abc import Collection
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any, cast

from langchain.agents.middleware import ExtendedModelResponse, ModelRequest, ModelResponse
from langchain.agents.structured_output import ProviderStrategy
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, AnyMessage
from langgraph.config import get_config
from langgraph.constants import TAG_NOSTREAM
from langgraph.types import Command

from agenthub._base.digests import digest
from agenthub._workers.job import Job
from agenthub.frameworks._keys import state_of
from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks._shared.fingerprints import Bindings
from agenthub.frameworks._shared.output import Output, run_output
from agenthub.frameworks._shared.refusals import refuse, run_of
from agenthub.frameworks._shared.stalls import watched
from agenthub.frameworks._shared.steps import is_recorded, next_step_id, recorded_step
from agenthub.frameworks.langchain._calls import Call, Hook, Settings, is_in_turn, open_call
from agenthub.frameworks.langchain._errors import is_final, wrapping_signals
from agenthub.frameworks.langchain._listener import Listener, current_listener
from agenthub.frameworks.langchain._new_fields import add_defaults
from agenthub.frameworks.langchain._parts import HIDDEN_CALLS, reasoning_of
from agenthub.frameworks.langchain._restarts import can_discard_output, discard_output
from agenthub.frameworks.langchain._showing import Showing

FRAMEWORKS = "agenthub", "langchain", "langchain_core", "deepagents"
# Keeps a response while the run restarts.
KEPT_STEP = "kept-response"


class SameNameAgents:
    """The fingerprints of the agents with one name. A hook that begins a run knows the input, but not the agent."""

    def __init__(self) -> None:
        self.bindings = Bindings()
        self.running: set[str] = set()
        self.replaced: set[str] = set()
        """Of the agents whose responses another one has got. That is right after a change of the code."""


async def model_step(job: Job, settings: Settings, request: ModelRequest[Any], handler: Hook) -> Any:
    """Under `run_turn`, the step of the node takes its place."""
    if is_in_turn():
        return await respond_in_turn(job, settings, request, handler)
    if open_call():
        return await resolved(handler(request))
    fingerprint = fingerprint_of(request)
    call = Call(job, request.state, replace(settings, types=(*settings.types, *schemas_of(request))), fingerprint)
    call.functions, call.output_in_turn = own_functions(request), settings.options.output or "none"
    agents = state_of(job, call.suffix, SameNameAgents)
    fingerprint = digest(fingerprint, *map(agents.bindings.hash_of, call.functions))[:12]
    agents.running.add(fingerprint)
    changes: Any = {
        "runtime": request.runtime.override(**call.effects.overrides),
        "messages": refusals_first(request.messages, call.invocation.refused),
    }
    name, function = f"model{call.suffix}", partial(respond, call, fingerprint, request.override(**changes), handler)
    key, showing = call.invocation.model_key or call.run.counted_key(name), showing_of(call)
    call.invocation.model_key = call.run.counted_key(name)
    if showing:
        showing.catch_up(request.state["messages"])
        # A `PIIMiddleware` around this step sets the tag.
        call.is_shown = TAG_NOSTREAM not in cast(Any, get_config()["callbacks"]).inheritable_tags
    step_id, schema = next_step_id(job, name, key), "".join(map(schema_hash, schemas_of(request)))
    record = partial(call.run.model, watch=False, has_state=settings.has_model_hooks, schema=schema)
    result = await call.step(record, name, function, key, is_permanent=is_final)
    if not call.has_run and result["response"].structured_response is not None:
        complete_response(call, step_id)
    if result.get("agent", fingerprint) != fingerprint:
        agents.replaced.add(result["agent"])
    if not agents.running.isdisjoint(agents.replaced):
        raise refuse(job, "agents with the same input have got each other's steps: give each agent its own `name`")
    call.invocation.expect(result["response"].result, call.suffix)
    call.invocation.routes_refusals = "routes" in result
    if showing:
        messages, has_text = ai_messages(result["response"]), result["response"].structured_response is None
        showing.add_response(messages, hidden_calls(request, messages), has_text=has_text, is_held="held" in result)
    updates = [item for command in result["commands"] for item in dict(command.update or {}).items()]
    return ExtendedModelResponse(result["response"], Command(update=updates) if updates else None)


def complete_response(call: Call, step_id: str) -> None:
    """A recorded response is not validated again, but its class may have new fields."""
    if not (lacking := [name for each in call.results.loaded_objects for name in add_defaults(each)]):
        return
    if run_of(call.job).journal.calls_after(step_id):
        call.run.check_rejection(is_new=True)
        return
    error = ValueError(
        f"the recorded response lacks the new field {lacking[0]}, so the next attempt asks the model again"
    )
    call.run.reject_response(error)
    raise error


def showing_of(call: Call) -> Showing | None:
    invocation = call.invocation
    if not invocation.showing and call.output.has_text and not invocation.is_hidden:
        invocation.showing = Showing(call.output, call.settings.transformers)
    return invocation.showing


async def respond_in_turn(job: Job, settings: Settings, request: ModelRequest[Any], handler: Hook) -> Any:
    """The turn emits the response. Of an agent that is a subgraph, it emits only what that agent's own option shows."""
    turn, own = cast(Any, current_listener.get()).turn.output, settings.options.output or "none"
    is_graph = "|" not in get_config()["configurable"]["checkpoint_ns"]
    with contextlib.nullcontext() if is_graph or Output(job, None, turn).chosen else run_output(own):
        response = await resolved(handler(request))
    for message in ai_messages(response) if turn.has_parts else ():
        if hidden := hidden_calls(request, [message]):
            message.response_metadata[HIDDEN_CALLS] = hidden
    return response


def ai_messages(response: Any) -> list[AIMessage]:
    response = getattr(response, "model_response", response)
    return [each for each in getattr(response, "result", [response]) if isinstance(each, AIMessage)]


def hidden_calls(request: ModelRequest[Any], messages: list[AIMessage]) -> list[str | None]:
    """The ids of the calls that carry a structured response, or whose tool has the tag `nostream`."""
    tags = {getattr(each, "name", ""): getattr(each, "tags", None) or () for each in request.tools}
    default = [TAG_NOSTREAM] if request.response_format else []
    calls = (call for message in messages for call in message.tool_calls)
    return [each["id"] for each in calls if TAG_NOSTREAM in tags.get(each["name"], default)]


async def respond(call: Call, fingerprint: str, request: ModelRequest[Any], handler: Hook) -> object:
    """Emits the text that was not streamed, and returns the result of the step."""
    job = call.job
    if is_recorded(job, KEPT_STEP):
        kept = await resolved(recorded_step(job, KEPT_STEP, dict))
        result = call.results.load(call.effects.take(kept, is_replay=True))
    else:
        response = await resolved(handler(request))
        response = ModelResponse([response]) if isinstance(response, AIMessage) else response
        result = {"response": response, "commands": call.commands, "agent": fingerprint}
        if any(getattr(each, "return_direct", False) for each in request.tools):
            result["routes"] = True
        if call.has_stale_text and can_discard_output(job):
            await resolved(recorded_step(job, KEPT_STEP, lambda: call.effects.added_to(call.results.dump(result))))
            await discard_output(job)
    if call.is_shown:
        emit_rest(call, result["response"], has_reasoning=call.output.has_parts and not request.response_format)
    return result | {"held": True} if call.invocation.showing and not call.is_shown else result


def emit_rest(call: Call, response: ModelResponse[Any], *, has_reasoning: bool) -> None:
    messages, has_reasoning = ai_messages(response), has_reasoning and not call.has_emitted
    if not call.has_streamed_text and response.structured_response is None:
        for message in messages:
            reasoning = call.settings.transformers.redacted(reasoning_of(message)) if has_reasoning else ""
            call.emit_content(reasoning, str(message.text))
    call.end_response()


async def call_model(job: Job, settings: Settings, request: ModelRequest[Any], handler: Hook) -> Any:
    """One try of the agent's own model, inside all retries and fallbacks."""
    if not (call := open_call()):
        listener = Listener(job, settings.options)
        try:
            with listener.listening():
                return await watch(listener, request, handler)
        finally:
            if listener.outer:
                listener.outer.has_stale_text |= listener.has_stale_text
    call.has_stale_text |= call.has_emitted
    call.begin_response()
    # A structured response may arrive as text.
    call.is_streaming = call.is_shown and not request.response_format
    try:
        with wrapping_signals():
            return await watch(call, request, handler)
    except Exception:
        call.has_stale_text |= call.has_emitted
        raise
    finally:
        call.is_streaming = False


async def watch(listener: Listener, request: ModelRequest[Any], handler: Hook) -> Any:
    if isinstance(request.model, BaseChatModel):
        is_forced = listener.is_streaming and listener.output.forces_stream(listener.options.stream)
        request = request.override(model=ready_to_stream(request.model, is_forced=is_forced))
    return await resolved(watched(partial(handler, request), listener.options.stall_timeout_s))


def ready_to_stream(model: BaseChatModel, *, is_forced: bool = False) -> BaseChatModel:
    """Keeps all that the program has set. Unless the stream `is_forced`, a plain request stays as it is."""
    # With a custom URL, ChatOpenAI does not ask for the usage of a stream by default.
    fields: dict[str, Any] = {"stream_usage": True} if getattr(model, "stream_usage", False) is None else {}
    if is_forced and not model.disable_streaming and "streaming" not in model.model_fields_set:
        fields["streaming"] = True
    # ChatOpenAI's own limit would end each call of a model that thinks for two minutes.
    if getattr(model, "stream_chunk_timeout", None) and "stream_chunk_timeout" not in model.model_fields_set:
        fields["stream_chunk_timeout"] = None
    return model.model_copy(update=fields) if fields else model


def own_functions(request: ModelRequest[Any]) -> list[Hook]:
    """Those of the program's tools. The closures of built-in tools have caches."""
    functions = [getattr(each, name, None) for each in request.tools for name in ("func", "coroutine")]
    return [
        each for each in functions if each and str(getattr(each, "__module__", "")).partition(".")[0] not in FRAMEWORKS
    ]


def schemas_of(request: ModelRequest[Any]) -> list[type]:
    strategies = getattr(request.response_format, "schema_specs", [request.response_format])
    return [schema for each in strategies if isinstance(schema := getattr(each, "schema", None), type)]


@lru_cache
def schema_hash(schema: type) -> str:
    return digest(ascii(ProviderStrategy(schema).schema_spec.json_schema))[:12]


def fingerprint_of(request: ModelRequest[Any]) -> str:
    model = [getattr(request.model, name, None) for name in ("model_name", "model", "temperature")]
    tools = sorted(getattr(each, "name", "") for each in request.tools)
    names = [each for each in model if isinstance(each, str | float)], [each.__name__ for each in schemas_of(request)]
    return digest(ascii((names, tools, request.system_prompt)))[:12]


def refusals_first(messages: list[AnyMessage], refused: Collection[str | None]) -> list[AnyMessage]:
    """HumanInTheLoopMiddleware adds its refusals before any tool of the response runs."""
    groups = itertools.groupby(messages, lambda each: each.type)
    return [message for _, group in groups for message in sorted(group, key=lambda each: each.id not in refused)]
