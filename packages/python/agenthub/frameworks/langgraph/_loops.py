"""Adapts each graph that runs in a turn. No hook reaches subgraphs, so this wraps parts of LangGraph's loop."""

import functools
import sys
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.channels import LastValue, UntrackedValue
from langgraph.pregel import _algo
from langgraph.pregel._loop import PregelLoop
from langgraph.types import Interrupt

from agenthub._workers.output import READY
from agenthub.frameworks._shared.changes import stop_at_change
from agenthub.frameworks._shared.private_names import require, unsupported
from agenthub.frameworks._steps import continue_from_checkpoint
from agenthub.frameworks.langchain._answerers import HAS_ANSWERERS, note_answerers
from agenthub.frameworks.langchain._calls import NO_CHECKPOINTS
from agenthub.frameworks.langchain._listener import current_listener

# The key in the metadata of a checkpoint for its untracked fields. Only the `RUN_COUNTS` are stored with their values.
UNTRACKED = "agenthub_untracked"
RUN_COUNTS = "run_model_call_count", "run_tool_call_count"
# Built-in middleware fills these fields again.
REFILLED = "_blob_payloads", "shell_session_resources"
# The keys of a task's config and the channels that a turn uses.
PRIVATE_KEYS = "__pregel_send", "__pregel_scratchpad", "__interrupt__", "__error__", "__resume__", "__no_writes__"


def require_internals() -> None:
    """With another key, a failed node would count as finished, or an answer would be lost."""
    require("langgraph", PregelLoop, "_first", "_put_checkpoint", "put_writes")
    require("langgraph", _algo, "_scratchpad")
    # A loop has this attribute only after its first writes.
    if "tasks" not in PregelLoop.__annotations__:
        raise unsupported("langgraph", "tasks")
    constants = getattr(sys.modules.get("langgraph._internal._constants"), "__dict__", {})
    for key in PRIVATE_KEYS:
        if key not in constants.values():
            raise unsupported("langgraph", key)


@functools.cache
def control_loops() -> None:
    base: Any = PregelLoop
    first, put_checkpoint, put_writes = base._first, base._put_checkpoint, base.put_writes  # noqa: SLF001

    def begin(loop: Any, **arguments: object) -> object:
        has_checkpoint = bool(loop.checkpoint["channel_versions"])
        updated = first(loop, **arguments)
        if not ((listener := current_listener.get()) and listener.turn):
            return updated
        if has_checkpoint and loop.is_nested:
            # An agent in a tool skips its finished nodes, and so their steps.
            continue_from_checkpoint()
        # LangGraph would count again at each checkpoint. The first loop is that of the turn's own graph.
        loop.stop, listener.turn.used_steps = loop.stop - listener.turn.used_steps, 0
        if not loop.checkpointer:
            # The subgraph inherits `durability="sync"`, so it awaits a write that it never makes.
            loop._put_checkpoint_fut = READY  # noqa: SLF001
            loop.config = loop.config | {"configurable": loop.config["configurable"] | {NO_CHECKPOINTS: listener.turn}}
        if HAS_ANSWERERS in loop.channels:
            note_answerers(listener.job)
        # LangGraph would drop the counts from the stored writes of a node.
        loop.specs = loop.specs | {name: LastValue(object) for name in RUN_COUNTS if name in loop.specs}
        for name, count in loop.checkpoint_metadata.get(UNTRACKED, {}).get(listener.turn.graph_run, {}).items():
            if isinstance(channel := loop.channels.get(name), UntrackedValue) and name in RUN_COUNTS:
                channel.update([count])
            elif isinstance(channel, UntrackedValue):
                advice = "keep it in the context, or in a field that checkpoints store"
                stop_at_change(listener.job, f"the graph would continue without its UntrackedValue {name!r}", advice)
        return updated

    def put(loop: Any, metadata: dict[str, Any]) -> None:
        if (listener := current_listener.get()) and listener.turn:
            channels = {name: each for name, each in loop.channels.items() if isinstance(each, UntrackedValue)}
            names = [name for name, each in channels.items() if each.is_available() and each.get() is not None]
            if fields := {
                name: name not in RUN_COUNTS or channels[name].get() for name in names if name not in REFILLED
            }:
                metadata[UNTRACKED] = {listener.turn.graph_run: fields}
        put_checkpoint(loop, metadata)

    def write(loop: Any, task_id: str, writes: Any, **options: object) -> None:
        listener, task = current_listener.get(), getattr(loop, "tasks", {}).get(task_id)
        has_returned = all(channel not in ("__interrupt__", "__error__") for channel, _ in writes)
        if listener and listener.turn and task and has_returned and has_unread_answer(task.config):
            listener.turn.unasked = task.name
        put_writes(loop, task_id, writes, **options)

    base._first, base._put_checkpoint, base.put_writes = begin, put, write  # noqa: SLF001
    give_answers_once()


def give_answers_once() -> None:
    """A node that fails or is cut off may keep its answer, and the state does not show that. So each try sends the answer.

    LangGraph would give a second copy of the answer for a node's first interrupt to the node's next interrupt.
    """
    algorithm: Any = _algo
    original = algorithm._scratchpad  # noqa: SLF001

    def scratchpad(parent: object, writes: Any, task_id: str, namespace: str, answers: Any, *others: object) -> object:
        is_in_turn = (listener := current_listener.get()) and listener.turn
        kept = (value for id, channel, value in writes if (id, channel) == (task_id, "__resume__"))
        if answers and is_in_turn and any(kept):
            first = Interrupt.from_ns(None, namespace).id
            answers = {id: answer for id, answer in answers.items() if id != first}
        return original(parent, writes, task_id, namespace, answers, *others)

    algorithm._scratchpad = scratchpad  # noqa: SLF001


def has_unread_answer(config: RunnableConfig) -> bool:
    """Whether the node has more answers than calls of `interrupt` so far. Such a call writes the answers that it has read."""
    given = config["configurable"]
    read = (len(value) for channel, value in list(given["__pregel_send"].__self__) if channel == "__resume__")
    return len(given["__pregel_scratchpad"].resume) > max(read, default=0)
