"""Runs a LangGraph graph for a task. Needs the extra `langchain`.

The graph's checkpointer has the state, and the task's journal has the output and the answers.
"""

from agenthub.frameworks._shared.versions import require_versions

require_versions("langchain")

import contextlib
import dataclasses
import itertools
import urllib.parse
from typing import Any, Never

from langchain_core.messages import BaseMessage
from langchain_core.runnables import RunnableConfig
from langchain_core.runnables.config import merge_configs
from langgraph.constants import START
from pydantic import BaseModel

from agenthub._workers.current import current_job
from agenthub._workers.job import Job, namespace_of
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.approvers import AnswerersOption
from agenthub.frameworks._shared.fingerprints import without_instructions
from agenthub.frameworks._shared.options import (
    DEFAULT_STALL_TIMEOUT_S,
    CostFunction,
    Options,
    StateOption,
    check_removed,
)
from agenthub.frameworks._shared.output import OutputMode, StreamOption
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks.langchain._answerers import HAS_ANSWERERS, note_answerers
from agenthub.frameworks.langchain._calls import identity_in
from agenthub.frameworks.langchain._output_mark import marked_output
from agenthub.frameworks.langchain._results import fields_of
from agenthub.frameworks.langchain._texts import NodeTexts
from agenthub.frameworks.langgraph._checkpoints import Graph, with_whole_writes
from agenthub.frameworks.langgraph._loops import require_internals
from agenthub.frameworks.langgraph._questions import answer_to, answerers_of
from agenthub.frameworks.langgraph._turn import NO_BREAKPOINTS, TURN, Position, Turn, checkpoint_of

__all__ = ["run_turn"]


async def run_turn(
    graph: Graph,
    input: Any,
    config: RunnableConfig | None = None,
    *,
    context: Any = None,
    state: StateOption = None,
    cost: CostFunction | None = None,
    stall_timeout_s: float | None = DEFAULT_STALL_TIMEOUT_S,
    answerers: AnswerersOption = None,
    output: OutputMode | None = None,
    stream: StreamOption = None,
    **removed: Never,
) -> Any:
    """Runs a graph that has a checkpointer for the task of the current handler, and returns the graph's output.

    The thread is `<namespace>/<mailbox>/<serial key>`; a task without a serial key gets a new thread. A later run of
    the handler continues at the thread's checkpoint, so the thread gets `input` only once. Each `interrupt` becomes a
    `Job.ask`, and tokens are reported as cost. `config` and `context` are those of `ainvoke`. The other options are those
    of `agenthub.frameworks.langchain.durable`. With `output`, the AI messages of the nodes are emitted. A durable agent
    inside the graph also needs its own `output`.

    `answerers` says who may answer: a list as in `Job.ask`, or a function from an `ApprovalRequest` to a list.
    """
    check_removed(removed, "run_turn")
    answerers = answerers_of(graph) if answerers is None else answerers
    output = marked_output(graph) if output is None else output
    job, config = current_job(), config or {}
    options = Options(state, cost, stall_timeout_s, answerers, output, stream)
    require_internals()
    if graph.checkpointer in (None, False, True):
        raise refuse(job, "`run_turn` needs a graph with its own checkpointer, which all workers share")
    graphs: list[Any] = [graph, *dict(graph.get_subgraphs(recurse=True)).values()]
    if any(getattr(each, f"interrupt_{at}_nodes", None) for at in ("before", "after") for each in graphs):
        raise refuse(job, NO_BREAKPOINTS)
    # The recorded steps may be older than the `answerers`.
    if any(HAS_ANSWERERS in getattr(each, "channels", ()) for each in graphs):
        note_answerers(job)
    if (thread := config.get("configurable", {}).get("thread_id")) and not job.task.serial_key:
        raise refuse(job, "tasks must not use a thread concurrently: send the task with the thread as its serial key")

    async def begin() -> dict[str, Any]:
        own: RunnableConfig = {"configurable": {"thread_id": thread or thread_of(job)}}
        checkpoint = checkpoint_of((await graph.aget_state(own)).config)
        return {"config": own | {"metadata": {TURN: job.step_key}}, "checkpoint": checkpoint, "has_places": True}

    subject, values = identity_in(config)
    prompt, given = [list(graph.nodes), thread, subject, input], [thread, subject, content_of(input)]
    with AgentRun(
        job, "run_turn", prompt, options, input=given, deps=context, functions=values, step_errors=True
    ) as run:
        if run.began_in_version_1:
            # Turns may be concurrent although they share their keys, because the step `thread` tells them apart.
            run.end()
        begun = await run.step("thread", begin, run.counted_key("thread"))
        # `merge_configs` drops a limit that equals the default of LangChain, which is not that of LangGraph.
        limit = config.get("recursion_limit") or (graph.config or {}).get("recursion_limit")
        config = merge_configs(config, begun["config"])
        if limit:
            config["recursion_limit"] = limit
        position, answer = Position(checkpoint=begun["checkpoint"], nodes=[START]), None
        position["has_places"] = "has_places" in begun
        # With keys, the steps of several graphs in one handler can't be confused.
        keys = (f"{begun['config']['metadata'][TURN][:8]}:{number}" for number in itertools.count(1))
        texts: NodeTexts = {}
        async with (
            with_whole_writes(graph, texts, lambda: turn.has_changes()) as copy,
            contextlib.aclosing(Turn(run, copy, input, config, context, texts)) as turn,
        ):
            while position["nodes"]:
                if interrupt := position.get("interrupt"):
                    answer = await answer_to(job, graph, interrupt, answerers, turn.output)
                position = await turn.step(position, answer, next(keys))
    return output_of(graph, await turn.final_values(position["checkpoint"]))


def content_of(input: object) -> object:
    """The input without instructions, and without the ids of its messages, which are random."""
    if isinstance(input, BaseMessage):
        return {"role": input.type, "content": input.content}
    if isinstance(input, BaseModel | dict):
        return {name: content_of(each) for name, each in dict(input).items()}
    if dataclasses.is_dataclass(input):
        return content_of(fields_of(input))
    return without_instructions(list(map(content_of, input))) if isinstance(input, list | tuple) else input


def output_of(graph: Graph, values: Any) -> Any:
    """As with `ainvoke`, the fields outside the `output_schema` stay private."""
    if isinstance(channels := graph.output_channels, str):
        return values if isinstance(graph.stream_channels, str) else values.get(channels)
    return {name: values[name] for name in channels if name in values}


def thread_of(job: Job) -> str:
    """A serial key is unique only within its mailbox, but mailboxes and namespaces may share a checkpointer."""
    mailbox = urllib.parse.quote(job.task.to, safe=":@")
    return f"{namespace_of(job)}/{mailbox}/{job.task.serial_key or job.step_key}"
