"""Runs a LangGraph graph for a task. Needs the extra `langchain`.

The graph's checkpointer has the state, and the task's journal has the output and the answers.
"""

import contextlib
import functools
import itertools
import urllib.parse
import uuid
from collections.abc import AsyncGenerator, Callable
from typing import Any, TypedDict, cast

from langchain_core.messages import AIMessage, BaseMessage, ToolCall, ToolMessage
from langchain_core.runnables import RunnableConfig
from langchain_core.runnables.config import merge_configs
from langgraph.constants import START
from langgraph.errors import GraphRecursionError, is_invalid_resume
from langgraph.types import Command, StateSnapshot

from agenthub._base.errors import PermanentError, StepMisuse
from agenthub._workers.current import current_job
from agenthub._workers.job import Job, namespace_of
from agenthub.frameworks._steps import continue_from_checkpoint, is_muted, record
from agenthub.frameworks.langchain._listener import Listener
from agenthub.frameworks.langgraph._checkpoints import Graph, with_whole_writes

__all__ = ["run_turn"]

# The key in the metadata of a checkpoint that names the turn that has written it.
TURN = "agenthub_turn"
NO_BREAKPOINTS = "`interrupt_before` and `interrupt_after` have no question to ask: call `interrupt` in a node"
UNFINISHED = "The turn was stopped before this call had a result. The call may or may not have taken effect."


class Position(TypedDict, total=False):
    """The result of a step: where the graph stands."""

    checkpoint: str | None
    nodes: list[str]
    """The nodes that run next."""
    interrupt: dict[str, Any]
    shown: list[str]
    """The ids of the messages that were emitted by finished nodes beside the interrupted one."""


async def run_turn(graph: Graph, input: Any, config: RunnableConfig | None = None, *, context: Any = None) -> Any:
    """Runs a graph that has a checkpointer for the task of the current handler, and returns the graph's final state.

    The thread is `<namespace>/<mailbox>/<serial key>`; a task without a serial key gets a new thread. A later run of
    the handler continues at the thread's checkpoint, so the thread gets `input` only once. Each `interrupt` becomes a
    `Job.ask`. The text of AI messages is emitted, and tokens are reported as cost. `config` and `context` are those of
    `ainvoke`.
    """
    job, config = current_job(), config or {}
    if graph.checkpointer in (None, False, True):
        raise StepMisuse("`run_turn` needs a graph with its own checkpointer, which all workers share")
    graphs: list[Any] = [graph, *dict(graph.get_subgraphs(recurse=True)).values()]
    if any(getattr(each, f"interrupt_{at}_nodes", None) for at in ("before", "after") for each in graphs):
        raise StepMisuse(NO_BREAKPOINTS)
    if (thread := config.get("configurable", {}).get("thread_id")) and not job.task.serial_key:
        raise StepMisuse("tasks must not use a thread concurrently: send the task with the thread as its serial key")

    async def begin() -> dict[str, Any]:
        own: RunnableConfig = {"configurable": {"thread_id": thread or thread_of(job)}}
        checkpoint = checkpoint_of((await graph.aget_state(own)).config)
        return {"config": own | {"metadata": {TURN: job.step_key}}, "checkpoint": checkpoint}

    begun = await job.step("thread", begin)
    config = merge_configs(config, begun["config"])
    position, answer = Position(checkpoint=begun["checkpoint"], nodes=[START]), None
    # With keys, the steps of several graphs in one handler can't be confused.
    keys = (f"{begun['config']['metadata'][TURN][:8]}:{number}" for number in itertools.count(1))
    async with with_whole_writes(graph) as copy, contextlib.aclosing(Turn(job, copy, input, config, context)) as turn:
        while position["nodes"]:
            if interrupt := position.get("interrupt"):
                answer = await job.ask(interrupt["value"], answer=interrupt["schema"])
            name = f"node:{'+'.join(dict.fromkeys(position['nodes']))}"[:60]
            advance = functools.partial(turn.advance, position, answer)
            position = await record(job, name, advance, next(keys), calls_model=True)
    return (await turn.state_at(position["checkpoint"])).values


def thread_of(job: Job) -> str:
    """A serial key is unique only within its mailbox, but mailboxes and namespaces may share a checkpointer."""
    mailbox = urllib.parse.quote(job.task.to, safe=":@")
    return f"{namespace_of(job)}/{mailbox}/{job.task.serial_key or job.step_key}"


class Turn:
    """One run of the handler. The graph pauses at each checkpoint, so the nodes between two of them are one step."""

    def __init__(self, job: Job, graph: Graph, input: Any, config: RunnableConfig, context: Any) -> None:
        self._job, self._graph, self._input, self._config, self._context = job, graph, input, config, context
        self._events: AsyncGenerator[Any, None] | None = None

    async def advance(self, position: Position, answer: object) -> Position:
        """Runs the graph up to its next checkpoint or interrupt."""
        with Listener(self._job, is_turn=True).listening():
            # A failed try has ended its stream.
            if self._events and self._job.step_attempt == 1:
                return await self._follow(position, self._job.emit)
            self._events = None
            continue_from_checkpoint()
            state = await self._graph.aget_state(self._config)
            has_moved = checkpoint_of(state.config) != position["checkpoint"]
            if cast(Any, state.metadata or {}).get(TURN) != self._config["metadata"][TURN]:
                if has_moved or position["nodes"] != [START]:
                    raise StepMisuse(
                        "the thread lacks the checkpoint of this task: either a later task has continued the thread, "
                        "or the workers don't share a persistent checkpointer"
                    )
                return await self._start(await self._first_input(state), position, self._job.emit)
            # The step was cut off. Readers have discarded the text of its finished nodes, which don't run again.
            for message in await self._added(state, position):
                if message.text and message.id not in position.get("shown", ()):
                    await self._job.emit(str(message.text))
            if has_moved:
                return await self._position_of(state)
            return await self._resume(position, answer)

    async def state_at(self, checkpoint: str | None) -> StateSnapshot:
        at: RunnableConfig = {"configurable": {"checkpoint_id": checkpoint}}
        return await self._graph.aget_state(merge_configs(self._config, at))

    async def aclose(self) -> None:
        events, self._events = self._events, None
        if events:
            await events.aclose()

    async def _resume(self, position: Position, answer: object) -> Position:
        if not (interrupt := position.get("interrupt")):
            return await self._start(None, position, self._job.emit)
        # A node that has failed after the answer keeps the answer, and LangGraph would give a second copy to the
        # node's next interrupt. The state does not show that, so a later run first tries without the answer.
        run = uuid.uuid4().hex
        if await self._job.step("resume", lambda: run) != run:
            texts: list[str] = []
            reached = await self._start(None, position, lambda text: None if is_muted() else texts.append(text))
            state = await self._graph.aget_state(self._config)
            if all(each.id != interrupt["id"] for each in state.interrupts):
                for text in texts:
                    await self._job.emit(text)
                return reached
        return await self._start(Command(resume={interrupt["id"]: answer}), position, self._job.emit)

    async def _start(self, input: Any, position: Position, emit: Callable[[str], Any]) -> Position:
        events = self._graph.astream(
            input, self._config, context=self._context, stream_mode=["messages", "checkpoints"], durability="sync"
        )
        self._events = cast(AsyncGenerator[Any, None], events)
        return await self._follow(position, emit)

    async def _follow(self, position: Position, emit: Callable[[str], Any]) -> Position:
        assert self._events
        try:
            async for mode, event in self._events:
                if mode == "messages":
                    if isinstance(event[0], AIMessage) and event[0].text and (room := emit(str(event[0].text))):
                        await room
                # The checkpoint of the input may not be stored yet. After the last one, the graph must end.
                elif event["next"] and event["metadata"]["source"] != "input":
                    checkpoint = checkpoint_of(event["config"])
                    if checkpoint != position["checkpoint"]:
                        return Position(checkpoint=checkpoint, nodes=event["next"])
        except GraphRecursionError as error:
            # Each attempt would get the whole limit again.
            raise PermanentError(f"GraphRecursionError: {error}") from error
        except Exception as error:
            # After an invalid answer, the interrupt is still pending, so it is asked again.
            if not is_invalid_resume(error):
                raise
        self._events = None
        reached = await self._position_of(await self._graph.aget_state(self._config))
        if reached["nodes"] and "interrupt" not in reached:
            raise StepMisuse(NO_BREAKPOINTS)
        return reached

    async def _position_of(self, state: StateSnapshot) -> Position:
        position = Position(checkpoint=checkpoint_of(state.config), nodes=[task.name for task in state.tasks])
        # One at a time: an answer may change what the other nodes ask.
        if first := next(iter(state.interrupts), None):
            position["interrupt"] = {"id": first.id, "value": first.value, "schema": first.response_schema}
            position["shown"] = [str(message.id) for message in await self._added(state, position)]
        return position

    async def _added(self, state: StateSnapshot, since: Position) -> list[AIMessage]:
        if since["nodes"] == [START]:
            return []
        known = {message.id for message in messages_in((await self.state_at(since["checkpoint"])).values)}
        return [each for each in messages_in(state.values) if isinstance(each, AIMessage) and each.id not in known]

    async def _first_input(self, state: StateSnapshot) -> Any:
        """Adds the results that a failed or cancelled turn owes, because models refuse a tool call without one."""
        if not state.tasks or not isinstance(self._input, dict) or "messages" not in self._input:
            return self._input
        stored = (await self.state_at(checkpoint_of(state.config))).values.get("messages", [])
        # A new input discards the writes after the checkpoint, such as the results of finished tools.
        results = [each for task in state.tasks for each in messages_in(task.result) if isinstance(each, ToolMessage)]
        finished = {each.tool_call_id: each for each in results}
        owed = [
            finished.get(call["id"] or "") or ToolMessage(UNFINISHED, tool_call_id=call["id"], status="error")
            for call in open_calls(stored)
        ]
        given = self._input["messages"]
        return self._input | {"messages": [*owed, *(given if isinstance(given, list) else [given])]}


def checkpoint_of(config: RunnableConfig) -> str | None:
    return config["configurable"].get("checkpoint_id")


def messages_in(values: object) -> list[BaseMessage]:
    """The messages in the fields of a state or an update."""
    fields = values.values() if isinstance(values, dict) else [values]
    items = [item for field in fields for item in (field if isinstance(field, list) else [field])]
    return [item for item in items if isinstance(item, BaseMessage)]


def open_calls(messages: list[Any]) -> list[ToolCall]:
    """The tool calls at the end of a conversation that have no result."""
    answered = set()
    for message in reversed(messages):
        if not isinstance(message, ToolMessage):
            return [call for call in getattr(message, "tool_calls", ()) if call["id"] not in answered]
        answered.add(message.tool_call_id)
    return []
