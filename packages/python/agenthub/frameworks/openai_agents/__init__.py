"""Runs the agents of the OpenAI Agents SDK with steps. Needs the extra `openai-agents`."""

from agenthub.frameworks._shared.versions import require_versions

require_versions("openai-agents")

import asyncio
import contextlib
import dataclasses
import inspect
from collections.abc import Callable, Coroutine
from typing import Any, TypeAlias, Unpack, cast

import agents
from agents import Agent, RunResult, RunResultStreaming
from agents.run import RunOptions

from agenthub._base.event_loops import running_loop
from agenthub._workers.current import running_job
from agenthub.frameworks._shared.approvers import AnswerersOption
from agenthub.frameworks._shared.options import CostFunction, StateOption, check_removed
from agenthub.frameworks._shared.output import OutputMode, StreamOption
from agenthub.frameworks.openai_agents._agent_tools import AgentToolRunner
from agenthub.frameworks.openai_agents._internals import wrap_default_runner
from agenthub.frameworks.openai_agents._recording import RunnerOptions
from agenthub.frameworks.openai_agents._run import ResumedStream, RunnerCall

__all__ = ["Runner"]

_Input: TypeAlias = str | list[agents.TResponseInputItem] | agents.RunState[Any]


class _Options(RunOptions[Any], total=False):
    state: StateOption
    cost: CostFunction | None
    stall_timeout_s: float | None
    answerers: AnswerersOption
    output: OutputMode | None
    stream: StreamOption
    requires_finish_reason: bool


class Runner:
    """Like `agents.Runner`, with the same arguments, results and errors. Outside a handler, it only calls that class.

    In a handler, the calls of models, tools, guardrails and the session are steps. Approvals go through `Job.ask`.
    Each method has these further options, which agents in tools inherit:

    - `state`: `True`, or names of fields. A later run of the handler gets the changes of these parts of `context`.
    - `cost`: a function from a model's name and a `ModelUsage` to the cost of a call. By default, the tokens count.
    - `stall_timeout_s`: how long a stream that has begun may be silent. The default is 120, and `None` is no limit.
    - `answerers`: who may approve: a list as in `Job.ask`, or a function from an `ApprovalRequest` to a list.
    - `stream`: by default or with "always", a run that emits streams its requests. With "auto", only for a chat.
    - `requires_finish_reason`: False for a server whose complete streams have no finish reason, usage or `[DONE]`.

    The option `output` says what this run emits, also after a handoff: "text", "parts" for a chat page, or by default
    "none". Agents in tools and guardrails don't inherit it.
    """

    # Not async, so that the order of the calls numbers concurrent runs, and not their timing.
    @staticmethod
    def run(starting_agent: Agent[Any], input: _Input, **options: Unpack[_Options]) -> Coroutine[Any, Any, RunResult]:
        """Runs the agent until it has a final output."""
        started = _start(agents.Runner.run, RunnerCall.run, starting_agent, input, **options)
        return cast("Coroutine[Any, Any, RunResult]", started)

    @staticmethod
    def run_sync(starting_agent: Agent[Any], input: _Input, **options: Unpack[_Options]) -> RunResult:
        """Like `run`, for a thread without a running event loop."""
        return cast("RunResult", _start(agents.Runner.run_sync, _run_blocking, starting_agent, input, **options))

    @staticmethod
    def run_streamed(
        starting_agent: Agent[Any], input: _Input, *args: Any, **options: Unpack[_Options]
    ) -> RunResultStreaming:
        """Starts the agent. Read `stream_events()` of the result to its end."""
        started = _start(agents.Runner.run_streamed, ResumedStream, starting_agent, input, *args, **options)
        return cast("RunResultStreaming", started)


def _start(method: Callable[..., object], start: Callable[[RunnerCall], object], *args: Any, **kwargs: Any) -> object:
    check_removed(kwargs)
    own = {each.name: kwargs.pop(each.name) for each in dataclasses.fields(RunnerOptions) if each.name in kwargs}
    if (job := running_job()) is None:
        RunnerOptions(**own)  # Validates them.
        return method(*args, **kwargs)
    wrap_default_runner(AgentToolRunner)
    return start(RunnerCall(job, agents.Runner, inspect.signature(method).bind(*args, **kwargs).arguments, own))


def _run_blocking(run: RunnerCall) -> RunResult:
    """Like the SDK, this keeps the thread's event loop, to which sessions and HTTP connections are bound."""
    if running_loop():
        raise RuntimeError("Runner.run_sync can't be called on an event loop: await Runner.run")
    loop = None
    with contextlib.suppress(RuntimeError):
        loop = asyncio.get_event_loop()
    if loop is None or loop.is_closed():
        asyncio.set_event_loop(loop := asyncio.new_event_loop())
    earlier = asyncio.all_tasks(loop)
    try:
        return loop.run_until_complete(run.run())
    except BaseException:
        # The task would wait forever for a step that is left on the stopped loop.
        if orphans := [task for task in asyncio.all_tasks(loop) - earlier if task.cancel()]:
            loop.run_until_complete(asyncio.wait(orphans))
        raise
