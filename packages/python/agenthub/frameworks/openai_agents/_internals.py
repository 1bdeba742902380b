"""What the SDK offers only under private or experimental names. A task that needs a missing one fails."""

import contextlib
from collections.abc import AsyncIterator, Callable
from functools import partial
from operator import attrgetter
from typing import Any, cast

import agents
from openai.types.responses import Response, ResponseCompletedEvent

from agenthub._workers.job import Job
from agenthub.frameworks._shared.private_names import imported_class, require, unsupported
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks.openai_agents._proxies import Proxy, original

# OpenAI's client documents `_request_id` as public.
RESPONSE_DETAILS = {"request_id": "_request_id", "raw_usage": "_agents_sdk_raw_usage"}
# Version 0.30 of the Agents SDK has added them.
TURN_DETAILS = ("end_turn", "checkpoint_reason") if hasattr(agents.ModelResponse, "end_turn") else ()
# Since version 0.32, which has added skills and plugins, the SDK reads an agent's tools and servers through these methods.
TOOL_READERS, SERVER_READER = ("_configured_tools", "_local_tools"), "_all_mcp_servers"
SDK = "openai-agents"


def litellm_classes() -> tuple[type, ...]:
    return imported_class(SDK, "agents.extensions.models.litellm_model", "LitellmModel")


def wrap_default_runner(wrapper: type[Proxy]) -> None:
    if has_default_runner() and not isinstance(runner := agents.run.get_default_agent_runner(), wrapper):
        agents.run.set_default_agent_runner(cast("Any", wrapper(runner)))


def has_default_runner() -> bool:
    return hasattr(agents.run, "get_default_agent_runner") and hasattr(agents.run, "set_default_agent_runner")


def require_default_runner() -> None:
    if not has_default_runner():
        raise unsupported(SDK, "set_default_agent_runner")


def require_recordable(job: Job, agent: agents.Agent[Any]) -> None:
    if hasattr(agents, "Skill"):
        require(SDK, agent, *TOOL_READERS, SERVER_READER, "_skill_plan")
    if hasattr(agents, "Lazy"):
        require(SDK, agent, "_lazy_config")
    if getattr(agent, "_lazy_config", None):
        raise refuse(
            job, f"the lazy values of the agent {agent.name!r} can't be recorded: load them before creating it"
        )
    if name := unselected_skill_with_files(agent):
        raise refuse(
            job,
            f"the skill {name!r} of the agent {agent.name!r} has resources or scripts, and the model's access to them "
            "can't be recorded: list it in `selected_skills` of the agent's `skill_config`",
        )


def unselected_skill_with_files(agent: agents.Agent[Any]) -> str | None:
    """The name of a skill whose resources or scripts only `read_skill` unlocks.

    That tool notes the access in memory, which a later run lacks. The SDK also checks the access only for its own
    script tool, and not for a copy. So an approved script would not run, and one that is still locked might.
    """
    if (plan := getattr(agent, "_skill_plan", None)) is None:
        return None
    try:
        if (binding := plan.skills) is None:
            return None
        skills = [each.skill for each in plan.registrations if each.skill._pin in binding.resource_pins]  # noqa: SLF001
        skills += [each.skill for each in binding.scripts]
        return next((each.name for each in skills if each not in binding.selected), None)
    except AttributeError as error:
        raise unsupported(SDK, str(error.name)) from None


def unwrap_last_agent(result: agents.RunResult) -> None:
    agent = vars(result)["_last_agent"] = original(result.last_agent)
    if result.last_agent is not agent:
        raise unsupported(SDK, "_last_agent")


def target_of(handoff: agents.Handoff[Any, Any]) -> Any:
    """The agent that was given to `handoff()`, or None."""

    def read(handoff: object) -> object:
        reference = getattr(handoff, "_agent_ref", None)
        return reference() if callable(reference) else None

    probe = agents.Agent[None]("probe")
    if read(agents.handoff(probe)) is not probe:
        raise unsupported(SDK, "_agent_ref")
    return read(handoff)


def require_details(settings: agents.ModelSettings) -> None:
    """Each detail is optional, so a response can't show that its attribute has another name."""
    probe = dict(zip(TURN_DETAILS, (False, "probe")))
    event = with_details(ResponseCompletedEvent.model_construct(response=None), probe)
    if not probe.items() <= details_of(event).items():
        raise unsupported(SDK, "_agents_control")
    raw_usage = RESPONSE_DETAILS["raw_usage"]
    if settings.preserve_raw_usage and getattr(agents.usage, "_RAW_USAGE_ATTRIBUTE", None) != raw_usage:
        raise unsupported(SDK, raw_usage)


def details_of(completed: Any) -> dict[str, Any]:
    """The fields of a `ModelResponse` that the SDK attaches to the last event of a stream."""
    control = getattr(completed, "_agents_control", None)
    details = {name: getattr(completed.response, private, None) for name, private in RESPONSE_DETAILS.items()}
    return details | {name: getattr(control, name, None) for name in TURN_DETAILS}


def with_details(completed: Any, details: dict[str, Any]) -> Any:
    for name in RESPONSE_DETAILS.keys() & details:
        object.__setattr__(completed.response, RESPONSE_DETAILS[name], details[name])
    decision = {name: details[name] for name in TURN_DETAILS if name in details}
    return agents.Model.with_turn_decision(completed, **decision) if decision else completed


def usage_of_error(error: agents.ModelBehaviorError) -> agents.Usage | None:
    """The tokens of a response that the SDK has rejected, as at the token limit."""
    require(SDK, error, "_terminal_usage")
    return error._terminal_usage  # noqa: SLF001


def checked_stream(model: Any, request: dict[str, Any], check: Callable[[object], object]) -> Any:
    """The SDK takes a cut Chat Completions stream for a whole answer, unless the server is OpenAI's own.

    `check` wraps the chunks of such a stream.
    """
    fetch = getattr(model, "_fetch_response", None)
    method = getattr(model.stream_response, "__func__", None)
    if method and isinstance(model, imported_class(SDK, "agents.extensions.models.any_llm_model", "AnyLLMModel")):
        return method(checking_any_llm(model, check), **request)
    kinds: tuple[Any, ...] = (agents.OpenAIChatCompletionsModel, *litellm_classes())
    sdk_methods = [each.stream_response for each in kinds if isinstance(model, each)]
    if sdk_methods and not fetch:
        raise unsupported(SDK, "_fetch_response")
    if not fetch or not method or isinstance(model, agents.OpenAIResponsesModel):
        return model.stream_response(**request)
    is_checked = False

    async def fetch_checked(*args: object, **kwargs: object) -> object:
        nonlocal is_checked
        match fetched := await fetch(*args, **kwargs):
            case (Response() as response, chunks):
                is_checked = True
                return response, check(chunks)
        return fetched

    async def requiring_check(events: Any) -> AsyncIterator[object]:
        async with contextlib.aclosing(events):
            async for event in events:
                if not is_checked:
                    raise unsupported(SDK, "_fetch_response")
                yield event

    events = method(Proxy(model, _fetch_response=fetch_checked), **request)
    # The method of a subclass may answer without a request.
    return requiring_check(events) if method in sdk_methods else events


def checking_any_llm(model: Any, check: Callable[[object], object]) -> Proxy:
    try:
        stream, normalize = attrgetter("_stream_response_via_chat.__func__", "_normalize_chat_stream")(model)
    except AttributeError as error:
        raise unsupported(SDK, str(error.name)) from None
    inner = Proxy(model, _normalize_chat_stream=lambda *args, **kwargs: check(normalize(*args, **kwargs)))
    return Proxy(model, _stream_response_via_chat=partial(stream, inner))
