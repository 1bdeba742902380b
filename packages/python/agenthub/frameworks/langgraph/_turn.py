"""Advances a graph from one checkpoint to the next."""

import uuid
from collections.abc import AsyncGenerator
from typing import Any, TypedDict, cast

from langchain_core.messages import AIMessage, BaseMessage, ToolMessage
from langchain_core.runnables import RunnableConfig
from langchain_core.runnables.config import merge_configs
from langgraph.channels import AnyValue, EphemeralValue, Topic
from langgraph.checkpoint.base import CheckpointTuple
from langgraph.config import get_config
from langgraph.constants import START
from langgraph.errors import is_invalid_resume
from langgraph.types import Command, StateSnapshot

from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.approvals import is_refusal
from agenthub.frameworks._shared.changes import report_change, stop_at_change
from agenthub.frameworks._shared.parts import Chunk
from agenthub.frameworks._shared.refusals import refuse, run_of
from agenthub.frameworks._shared.stalls import watched
from agenthub.frameworks._shared.steps import recorded_step
from agenthub.frameworks._shared.undeclared import outlives_run
from agenthub.frameworks._shared.values import dump_value, load_value
from agenthub.frameworks._steps import continue_from_checkpoint, note_checkpoint
from agenthub.frameworks.langchain._answerers import has_answerers, note_answerers
from agenthub.frameworks.langchain._errors import is_final
from agenthub.frameworks.langchain._listener import Listener
from agenthub.frameworks.langchain._parts import messages_in, open_calls
from agenthub.frameworks.langchain._restarts import can_discard_output, discard_output
from agenthub.frameworks.langchain._stores import observed
from agenthub.frameworks.langchain._texts import NodeTexts
from agenthub.frameworks.langchain._transforms import Transformers
from agenthub.frameworks.langgraph._checkpoints import Graph, has_changes_in, responses_in
from agenthub.frameworks.langgraph._loops import control_loops, has_unread_answer
from agenthub.frameworks.langgraph._places import Places
from agenthub.frameworks.langgraph._refusals import Refusals, with_answer
from agenthub.frameworks.langgraph._requests import NO_SUBGRAPHS, control_streams
from agenthub.frameworks.langgraph._running_nodes import RunningNodes
from agenthub.frameworks.langgraph._showing import OpenCalls, StepOutput, TurnOutput

# The key in the metadata of a checkpoint that names the turn that has written it.
TURN = "agenthub_turn"
NO_BREAKPOINTS = "`interrupt_before` and `interrupt_after` have no question to ask: call `interrupt` in a node"
KEEP_INTERRUPT = "keep the `interrupt` for old tasks with `job.version`"
UNFINISHED = "The turn was stopped before this call had a result. The call may or may not have taken effect."


class Position(TypedDict, total=False):
    """The result of a step: where the graph stands."""

    checkpoint: str | None
    nodes: list[str]
    """The nodes that run next."""
    interrupt: dict[str, Any]
    shown: list[str]
    """The ids of the messages that were emitted by finished nodes beside the interrupted one."""
    calls: OpenCalls
    """With the output "parts"."""
    stored: Any
    """The step's writes to a store in memory."""
    has_answerers: bool
    """Whether an agent with `answerers` has run. A later run skips the node that has created the agent."""
    has_places: bool
    """Whether the next step gives each place its own key. Otherwise that step may have begun with one key for all."""
    unasked: str
    """A node that has ended without reading its answer."""


class Turn:
    """One run of the handler. The graph pauses at each checkpoint, so the nodes between two of them are one step."""

    def __init__(
        self, run: AgentRun, graph: Graph, input: Any, config: RunnableConfig, context: Any, texts: NodeTexts
    ) -> None:
        self._run, self._job, self._options = run, run.job, run.options
        self._texts = texts
        transformers = Transformers(graph.stream_transformers)
        self.output = TurnOutput(Listener(self._job, self._options, node_texts=texts).output, transformers)
        self._nodes, self._places = RunningNodes(self._job), Places(self._check_tool)
        self._rounds, self._graph_run = 0, ""
        self._has_answer = False
        self._refusals: Refusals = []
        self._writes: list[Any] = []
        self._store = observed(graph.store, self._writes.append)
        if self._store:
            graph = graph.copy({"store": self._store})
        self._graph, self._input, self._config, self._context = graph, input, config, context
        self._events: AsyncGenerator[Any, None] | None = None

    async def step(self, position: Position, answer: object, key: str) -> Position:
        """Runs the graph up to its next checkpoint or interrupt."""
        is_new_run = "interrupt" in position or position["nodes"] == [START]
        self._rounds, self._graph_run = (0, key) if is_new_run else (self._rounds + 1, self._graph_run)
        name = f"node:{'+'.join(dict.fromkeys(position['nodes']))}"[:60]
        if "interrupt" in position:
            self._has_answer = True
            self._refusals = with_answer(self._refusals, position["interrupt"]["value"], answer)
        reached: Position = await self._run.model(
            name, lambda: self._try(position, answer), key, is_permanent=is_final, watch=False, has_state=True
        )
        # The node does not run again, because it may have had an effect.
        if node := reached.get("unasked"):
            cure = f'check its effects, and cancel the task or pass on_change="continue"; next time, {KEEP_INTERRUPT}'
            await report_change(
                self._job, f"the node {node!r} has ended without reading the answer to its interrupt", cure
            )
        # The tools of a response run in the first step after these hooks.
        if "interrupt" not in reached and not any(each.endswith(".after_model") for each in position["nodes"]):
            self._refusals = []
        self.output.advance(reached.get("calls", {}))
        if reached.get("has_answerers"):
            note_answerers(self._job)
        if self._store:
            self._store.restore(load_value(reached.get("stored", [])))
            self._writes.clear()
        return reached

    async def _try(self, position: Position, answer: object) -> Position:
        note_checkpoint()
        listener = self._listener = Listener(self._job, self._options, node_texts=self._texts)
        listener.refusals, listener.graph_run, listener.output = self._refusals, self._graph_run, self.output.output
        has_parts = self.output.output.has_parts
        before = messages_in((await self.state_at(position["checkpoint"])).values) if has_parts else []
        self._step = StepOutput(self.output, before)
        used = self._watch_places(position, answer)
        with listener.listening(), listener.marking_errors(), self._nodes.in_step():
            reached: Position = await watched(lambda: self._advance(position, answer), self._options.stall_timeout_s)
        reached["has_places"] = True
        if listener.unasked and must_be_read(position, answer):
            reached["unasked"] = listener.unasked
        if (interrupt := reached.get("interrupt")) and (
            place := self._places.interrupted.get(interrupt["id"])
        ) not in used:
            interrupt["place"] = place
        # The next run takes the text from the checkpointer. An interrupted node would run again instead.
        if listener.has_stale_text and "interrupt" not in reached and can_discard_output(self._job):
            await discard_output(self._job)
        if has_parts:
            await self._end_parts(position, reached)
        if has_answerers(self._job):
            reached["has_answerers"] = True
        if self._writes:
            try:
                reached["stored"] = dump_value(self._writes)
            except TypeError as error:
                raise refuse(self._job, f"an item of the store can't be recorded ({error}): use plain data") from None
        return reached

    def _watch_places(self, position: Position, answer: object) -> set[str | None]:
        """Returns the set of the places that read their key or make a call.

        An interrupt has its `place` if that place did neither before it. If the place now does, the interrupt is gone.
        """
        used: set[str | None] = {None}
        guarded = position["interrupt"].get("place") if must_be_read(position, answer) else None

        def on_use() -> str:
            used.add(place := self._places.current())
            if place is not None and place == guarded and has_unread_answer(get_config()):
                node = get_config()["metadata"]["langgraph_node"]
                stop_at_change(
                    self._job, f"the node {node!r} acts before it reads the answer to its interrupt", KEEP_INTERRUPT
                )
            return f"/{place}" if place and position.get("has_places") else ""

        self._places.nodes = position["nodes"]
        run_of(self._job).scope().on_use = on_use
        return used

    def _check_tool(self, name: str, arguments: object) -> None:
        if any(each[:2] == (name, arguments) for each in self._refusals):
            cure = "add `*durable()` to the agent's middleware, which gives the model the refusal"
            stop_at_change(self._job, f"the tool {name!r} would run, although a person has refused that call", cure)

    def has_changes(self) -> bool:
        """A store that tasks share keeps its items for a later run."""
        has_items = self._store and self._writes and not outlives_run(self._job, [self._store.original])
        return bool(has_items) or self._run.has_changed_state()

    async def _end_parts(self, position: Position, reached: Position) -> None:
        # Only the latest state has the writes of the nodes that have finished beside an interrupt.
        is_latest = "interrupt" in reached
        state = await (self._graph.aget_state(self._config) if is_latest else self.state_at(reached["checkpoint"]))
        # The first step adds the input, which may have the responses of earlier turns.
        after = [] if position["nodes"] == [START] else messages_in(state.values)
        await self._emit(self._step.end(after, position.get("shown", ()), is_last=not reached["nodes"]))
        reached["calls"] = self._step.open

    def _emit(self, chunks: list[Chunk]) -> Any:
        return self.output.output.emit(*chunks)

    async def _advance(self, position: Position, answer: object) -> Position:
        # A failed try has ended its stream.
        if self._events and self._job.step_attempt == 1:
            return await self._follow(position)
        self._events = None
        continue_from_checkpoint()
        state = await self._graph.aget_state(self._config)
        has_moved = checkpoint_of(state.config) != position["checkpoint"]
        if cast(Any, state.metadata or {}).get(TURN) != self._config["metadata"][TURN]:
            if has_moved or position["nodes"] != [START]:
                raise refuse(
                    self._job,
                    "the thread lacks the checkpoint of this task: either a later task has continued the thread, "
                    "or the workers don't share a persistent checkpointer",
                )
            return await self._start(await self._first_input(state), position)
        # LangGraph would drop such a node, and might end the turn as if it were complete.
        gone = set(position["nodes"]) - {START, *self._graph.nodes, *(each.name for each in state.tasks)}
        if gone and not has_moved:
            await report_change(self._job, f"the graph lacks the node {min(gone)!r}, at which the task continues")
        # The step was cut off. Readers have discarded the text of its finished nodes, which don't run again.
        for message in await self._added(state, position):
            if message.id not in position.get("shown", ()):
                await self._emit(self._step.chunks_of(message, {}))
        # The nodes that have finished beside an interrupt belong to an earlier step.
        if self._job.step_attempt == 1 and (has_moved or "interrupt" not in position):
            at: RunnableConfig = {"configurable": {"checkpoint_id": position["checkpoint"]}}
            if has_changes_in(await self._own_checkpoint(merge_configs(self._config, at))):
                change = "the context or the store lacks the changes of finished nodes"
                await report_change(self._job, change, "keep such data in the graph's state")
        # No step ends at the checkpoint of the input.
        if has_moved and cast(Any, state.metadata)["source"] != "input":
            return await self._position_of(state)
        return await self._resume(position, answer)

    async def state_at(self, checkpoint: str | None) -> StateSnapshot:
        at: RunnableConfig = {"configurable": {"checkpoint_id": checkpoint}}
        return await self._graph.aget_state(merge_configs(self._config, at))

    async def final_values(self, checkpoint: str | None) -> Any:
        """`ainvoke` returns the values after the last write to an output. Later nodes clear ephemeral channels."""
        state, outputs = await self.state_at(checkpoint), self._graph.output_channels
        names = {outputs} if isinstance(outputs, str) else set(outputs)
        if any(isinstance(self._graph.channels.get(name), AnyValue | EphemeralValue | Topic) for name in names):
            config: RunnableConfig | None = state.config
            while saved := await self._own_checkpoint(config):
                if names.intersection(saved.checkpoint.get("updated_channels") or ()):
                    return (await self.state_at(checkpoint_of(saved.config))).values
                config = saved.parent_config
        return state.values

    async def _own_checkpoint(self, config: RunnableConfig | None) -> CheckpointTuple | None:
        saved = await cast(Any, self._graph.checkpointer).aget_tuple(config) if config else None
        return saved if saved and saved.metadata.get(TURN) == self._config["metadata"][TURN] else None

    async def aclose(self) -> None:
        events, self._events = self._events, None
        if events:
            await events.aclose()

    async def _resume(self, position: Position, answer: object) -> Position:
        if not (interrupt := position.get("interrupt")):
            return await self._start(None, position)
        # Without this record, a worker of an older release would give a node a second copy of its answer.
        await recorded_step(self._job, "resume", lambda: uuid.uuid4().hex)
        return await self._start(Command(resume={interrupt["id"]: answer}), position)

    async def _start(self, input: Any, position: Position) -> Position:
        self._texts.clear()
        control_streams()
        control_loops()
        # LangGraph counts from the input, which takes one step itself, or from the last answer.
        self._listener.used_steps = self._rounds + (not self._has_answer) if input is None else 0
        callbacks = merge_configs(self._config, {"callbacks": [self._nodes, self._places]})["callbacks"]
        events = self._graph.astream(
            input,
            self._config | {"callbacks": callbacks},
            context=self._context,
            stream_mode=["messages", "checkpoints"],
            durability="sync",
            subgraphs=NO_SUBGRAPHS,
        )
        self._events = cast(AsyncGenerator[Any, None], events)
        return await self._follow(position)

    async def _follow(self, position: Position) -> Position:
        assert self._events
        try:
            async for mode, event in self._events:
                if mode == "messages":
                    if (chunks := self._step.chunks_of(*event)) and (room := self._emit(chunks)):
                        await room
                # The checkpoint of the input may not be stored yet. After the last one, the graph must end.
                elif event["next"] and event["metadata"]["source"] != "input":
                    checkpoint = checkpoint_of(event["config"])
                    if checkpoint != position["checkpoint"]:
                        return Position(checkpoint=checkpoint, nodes=event["next"])
        except Exception as error:
            # After an invalid answer, the interrupt is still pending, so it is asked again.
            if not is_invalid_resume(error):
                raise
        self._events = None
        reached = await self._position_of(await self._graph.aget_state(self._config))
        if reached["nodes"] and "interrupt" not in reached:
            raise refuse(self._job, NO_BREAKPOINTS)
        return reached

    async def _position_of(self, state: StateSnapshot) -> Position:
        position = Position(checkpoint=checkpoint_of(state.config), nodes=[task.name for task in state.tasks])
        # One at a time: an answer may change what the other nodes ask.
        if first := next(iter(state.interrupts), None):
            position["interrupt"] = {"id": first.id, "value": first.value, "schema": first.response_schema}
            position["shown"] = [
                str(each.id) for each in await self._added(state, position) if isinstance(each, AIMessage)
            ]
        return position

    async def _added(self, state: StateSnapshot, since: Position) -> list[BaseMessage]:
        responses: list[BaseMessage] = [*await self._responses(state.config, since)]
        if since["nodes"] == [START]:
            return responses
        known = {message.id for message in messages_in((await self.state_at(since["checkpoint"])).values)}
        known |= {each.id for each in responses}
        others = [
            each
            for each in messages_in(state.values)
            if isinstance(each, AIMessage | ToolMessage) and each.id not in known
        ]
        return responses + others

    async def _responses(self, config: RunnableConfig | None, since: Position) -> list[AIMessage]:
        if not (saved := await self._own_checkpoint(config)):
            return []
        is_first = checkpoint_of(saved.config) == since["checkpoint"]
        return await self._responses(None if is_first else saved.parent_config, since) + responses_in(saved)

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


def must_be_read(position: Position, answer: object) -> bool:
    """A node may skip an approval that was given. The refusals of a HumanInTheLoopMiddleware apply to its tools."""
    match position:
        case {"interrupt": {"value": {"action_requests": _, "review_configs": _}}}:
            return False
        case {"interrupt": {"value": {"type": "tool-approval"}}}:
            return is_refusal(answer)
    return "interrupt" in position


def checkpoint_of(config: RunnableConfig) -> str | None:
    return config["configurable"].get("checkpoint_id")
