"""Runs the agents of the OpenAI Agents SDK with steps. Needs the extra `openai-agents`."""

import asyncio
import contextlib
import functools
import inspect
from collections.abc import Callable
from typing import Any, ParamSpec, TypeVar

import agents

from agenthub._base.event_loops import running_loop
from agenthub._workers.current import running_job
from agenthub.frameworks.openai_agents._run import AgentRun, ResumedStream

__all__ = ["Runner"]

P = ParamSpec("P")
T = TypeVar("T")


def _in_handlers(method: Callable[P, T], start: Callable[[AgentRun], Any]) -> Callable[P, T]:
    # Not async, so that the order of the calls identifies concurrent runs, and not their timing.
    @functools.wraps(method)
    def call(*args: P.args, **kwargs: P.kwargs) -> Any:
        if (job := running_job()) is None:
            return method(*args, **kwargs)
        return start(AgentRun(job, inspect.signature(method).bind(*args, **kwargs).arguments))

    return call


def _run_blocking(run: AgentRun) -> agents.RunResult:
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


class Runner:
    """Like `agents.Runner`, with the same arguments and results. Outside a handler, it only calls `agents.Runner`.

    In a handler, the calls of models, tools and the session are steps. The model's text is emitted, its tokens are
    reported as cost, and approvals go through `Job.ask`. A model or a tool that fails the run raises `StepError`.
    """

    run = staticmethod(_in_handlers(agents.Runner.run, AgentRun.run))
    run_sync = staticmethod(_in_handlers(agents.Runner.run_sync, _run_blocking))
    run_streamed = staticmethod(_in_handlers(agents.Runner.run_streamed, ResumedStream))
