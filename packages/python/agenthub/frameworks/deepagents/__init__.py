"""Durable agents of Deep Agents. Needs the extra `deepagents`."""

from agenthub.frameworks._shared.versions import require_versions

require_versions("deepagents")

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any

import deepagents
from deepagents.backends import StateBackend
from deepagents.middleware.patch_tool_calls import PatchToolCallsMiddleware
from deepagents.middleware.summarization import create_summarization_middleware
from deepagents.profiles.provider import apply_provider_profile
from langchain.agents.middleware import HumanInTheLoopMiddleware, ToolCallRequest
from langchain.chat_models import init_chat_model
from langchain_core.language_models import BaseChatModel
from langgraph.graph.state import CompiledStateGraph

from agenthub._workers.current import running_job
from agenthub.frameworks._shared.approvers import AnswerersOption
from agenthub.frameworks._shared.options import DEFAULT_STALL_TIMEOUT_S, CostFunction, StateOption, check_removed
from agenthub.frameworks._shared.output import OutputMode, StreamOption
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langchain._invocations import current_invocation
from agenthub.frameworks.langchain._listener import current_listener
from agenthub.frameworks.langchain._middleware import Middleware
from agenthub.frameworks.langchain._subagents import SubAgentSteps
from agenthub.frameworks.langgraph._questions import OWN_ANSWERERS, TOOL_APPROVALS

__all__ = ["create_deep_agent"]


def create_deep_agent(
    model: str | BaseChatModel | None = None,
    tools: Any = None,
    *,
    types: Iterable[type] = (),
    state: StateOption = None,
    cost: CostFunction | None = None,
    stall_timeout_s: float | None = DEFAULT_STALL_TIMEOUT_S,
    answerers: AnswerersOption = None,
    output: OutputMode | None = None,
    stream: StreamOption = None,
    **arguments: Any,
) -> CompiledStateGraph[Any, Any, Any, Any]:
    """Like the function of Deep Agents. In a handler, the agent and its sub-agents record their calls as steps.

    Their files, summaries and memory survive a crash, and `interrupt_on` asks through `Job.ask`. The options from
    `types` to `stream` are those of `agenthub.frameworks.langchain.durable`.
    """
    check_removed(arguments)
    model = deepagents.graph.get_default_model() if model is None else model
    adapt = partial(
        durable,
        types=tuple(types),
        state=state,
        cost=cost,
        stall_timeout_s=stall_timeout_s,
        answerers=answerers,
        stream=stream,
    )
    backend, given = arguments.pop("backend", None) or StateBackend(), list(arguments.get("middleware") or ())
    if (sources := arguments.get("memory")) is not None:
        given = with_defaults(
            given, deepagents.MemoryMiddleware(backend=backend, sources=sources, add_cache_control=True)
        )

    def durable_agent(spec: Mapping[str, Any], output: OutputMode | None = None) -> dict[str, Any]:
        own = with_defaults(list(spec.get("middleware", ())), *(given if spec.get("mode") == "fork" else ()))
        # Middleware with the name of a built-in one takes its place.
        summarizer = create_summarization_middleware(chat_model(spec.get("model", model)), backend)
        approvals = {"interrupt_on": left_to_steps(rules, answerers)} if (rules := spec.get("interrupt_on")) else {}
        return {**spec, **approvals, "middleware": adapt(with_defaults(own, summarizer), output=output)}

    main = durable_agent(arguments | {"middleware": given}, output)
    main["middleware"] = with_defaults(main["middleware"], GeneralPurposeSteps())
    main["subagents"] = [
        each if "runnable" in each or "graph_id" in each else durable_agent(each)
        for each in main.get("subagents") or ()
    ]
    agent = deepagents.create_deep_agent(model, tools, backend=backend, **main)
    return agent.with_config({"metadata": {TOOL_APPROVALS: True}, "configurable": {OWN_ANSWERERS: answerers}})


class GeneralPurposeSteps(SubAgentSteps, PatchToolCallsMiddleware):
    """The default sub-agent inherits only the middleware that replaces a built-in one."""

    @property
    def name(self) -> str:
        return PatchToolCallsMiddleware.__name__


def with_defaults(given: list[Middleware], *defaults: Middleware) -> list[Middleware]:
    names = {each.name for each in given}
    return [*(each for each in defaults if each.name not in names), *given]


def chat_model(model: str | BaseChatModel) -> Any:
    return init_chat_model(model, **apply_provider_profile(model)) if isinstance(model, str) else model


def left_to_steps(interrupt_on: dict[str, Any], answerers: AnswerersOption) -> dict[str, Any]:
    """Rules that don't interrupt a durable agent without a checkpointer. The step of the tool asks instead."""
    rules = HumanInTheLoopMiddleware[Any, Any, Any](interrupt_on).interrupt_on

    def interrupts(request: ToolCallRequest) -> bool:
        if running_job() and (invocation := current_invocation()).run:
            invocation.rules[id(rules)] = rules
            return False
        check_turn_has(answerers)
        return not (when := rules[request.tool_call["name"]].get("when")) or when(request)

    return interrupt_on | {name: {**rule, "when": interrupts} for name, rule in rules.items()}


def check_turn_has(answerers: AnswerersOption) -> None:
    """`run_turn` asks about the interrupts of a deep agent, but does not know the options of a subgraph."""
    turn = current_listener.get()
    while turn and turn.outer and turn.outer.is_in_turn:
        turn = turn.outer
    if answerers and turn and turn.options.answerers != answerers:
        raise refuse(turn.job, "pass the `answerers` of the deep agent to `run_turn` too")
