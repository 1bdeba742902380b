"""Middleware for LangChain's `create_agent`. Needs the extra `langchain`."""

from agenthub.frameworks._shared.versions import require_versions

require_versions("langchain")

from collections.abc import Iterable
from typing import Never

from langchain.agents.middleware import HumanInTheLoopMiddleware

from agenthub.frameworks._shared.approvers import AnswerersOption
from agenthub.frameworks._shared.options import (
    DEFAULT_STALL_TIMEOUT_S,
    CostFunction,
    Options,
    StateOption,
    check_removed,
)
from agenthub.frameworks._shared.output import OutputMode, StreamOption
from agenthub.frameworks.langchain._adapting import adapted, has_own_model_hook
from agenthub.frameworks.langchain._calls import Settings
from agenthub.frameworks.langchain._middleware import Innermost, Middleware, ModelSteps, ToolSteps
from agenthub.frameworks.langchain._output_mark import OutputMark
from agenthub.frameworks.langchain._subagents import register_for_subagents
from agenthub.frameworks.langchain._transforms import Transformers

__all__ = ["durable"]


def durable(
    middleware: Iterable[Middleware] = (),
    *,
    types: Iterable[type] = (),
    state: StateOption = None,
    cost: CostFunction | None = None,
    stall_timeout_s: float | None = DEFAULT_STALL_TIMEOUT_S,
    answerers: AnswerersOption = None,
    output: OutputMode | None = None,
    stream: StreamOption = None,
    **removed: Never,
) -> list[Middleware]:
    """The `middleware` for `create_agent`, with which an agent in a handler records its model and tool calls as steps.

    The agent also reports its tokens as cost, and sends the approvals of `HumanInTheLoopMiddleware` through `Job.ask`.
    Outside a handler, it is unchanged.

    Pass all other middleware of the agent, whose retries and fallbacks then take place inside the steps. `state`
    declares the `context`, or the named fields of it, as the task's own, so that its changes are recorded. `cost`
    converts a call's model and usage to its cost. A stream fails after `stall_timeout_s` of silence. `types` are classes
    in results that can't be found by their names.

    `answerers` says who may approve: a list as in `Job.ask`, or a function from an `ApprovalRequest` to a list.

    `output` says what the agent emits: "text", "parts" for a chat page, or by default "none". An agent that emits calls
    its model with streaming, but with `stream="auto"` only for a chat.

    The error of a hook fails the task, unless it is transient.
    """
    check_removed(removed, "durable")
    given = list(middleware)
    settings = Settings(
        Options(state, cost, stall_timeout_s, answerers, output, stream),
        tuple(types),
        any(map(has_own_model_hook, given)),
        Transformers(factory for each in given for factory in each.transformers),
    )
    if any(isinstance(each, ModelSteps) for each in given):
        raise TypeError("the middleware is durable already: call `durable` only once")
    register_for_subagents()
    approvals = [each for each in given if isinstance(each, HumanInTheLoopMiddleware)]
    # In this mode, the approval covers the call as the middleware before it has changed it.
    start = max((given.index(each) + 1 for each in approvals if each.interrupt_mode == "per_call"), default=0)
    inner = [adapted(each, settings) for each in given]
    inner += [OutputMark(output)] if output else []
    return [ModelSteps(settings), *inner[:start], ToolSteps(settings, approvals), *inner[start:], Innermost(settings)]
