"""Follows the invocations of graphs. A middleware is told neither to which one a call belongs, nor when that ends."""

from collections.abc import Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, cast
from uuid import UUID

from langchain.agents.middleware import InterruptOnConfig
from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.messages import BaseMessage, ToolCall
from langchain_core.tracers import event_stream, log_stream
from langchain_core.tracers.context import register_configure_hook
from langgraph.config import get_config
from langgraph.constants import TAG_NOSTREAM
from langgraph.errors import GraphInterrupt, GraphRecursionError, ParentCommand

from agenthub._tasks.failures import mark_permanent
from agenthub._workers.current import current_job, running_job
from agenthub._workers.steps.scope import Scope, current_scope
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.private_names import require
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks._shared.repeats import FinishedScope
from agenthub.frameworks.langchain._errors import NO_INTERRUPTS, is_final
from agenthub.frameworks.langchain._parts import messages_in
from agenthub.frameworks.langchain._showing import Showing

Rules = Mapping[str, InterruptOnConfig]

EVENT_HANDLERS = (event_stream, "_AstreamEventsCallbackHandler"), (log_stream, "LogStreamCallbackHandler")
ADVICE = "use `durable` for all agents and middleware, or `create_deep_agent` of agenthub.frameworks.deepagents"


@dataclass
class Invocation:
    """One call of a graph's `invoke` or the like. Under `run_turn`, it has no `run`."""

    scope: Scope | None
    is_hidden: bool
    """Whether its config has the tag `nostream`."""
    has_failed: bool = False
    """Whether one of its nodes has raised an error."""
    showing: Showing | None = None
    """Set by the first model call of an agent that emits."""
    run: AgentRun | None = None
    """Set by the first hook of a durable agent."""
    rules: dict[int, Rules] = field(default_factory=dict)
    """The approvals that a HumanInTheLoopMiddleware has left to the steps of the tools, by their identity."""
    expected: dict[str, ToolCall] = field(default_factory=dict)
    """The tool calls of the last response that have not begun, by their keys."""
    refused: set[str | None] = field(default_factory=set)
    """The ids of the messages with which a batch of approvals has refused calls."""
    model_key: str = ""
    """The key of the next step of the model, after the first one."""
    routes_refusals: bool = False
    """Whether the step of the last response has noted that a refusal does not end the agent."""

    def expect(self, messages: Sequence[BaseMessage], suffix: str) -> None:
        """Gives keys to the tool calls of a response in their order, because the calls begin in any order."""
        calls = [call for message in messages for call in getattr(message, "tool_calls", ())]
        self.expected = {self._new_key(call, suffix): call for call in calls}

    def take(self, call: ToolCall, suffix: str) -> str:
        """The key of the call. Other middleware may have changed or added the call."""
        for key, each in sorted(self.expected.copy().items(), key=lambda item: item[1] != call):
            if each["id"] == call["id"] and self.expected.pop(key, None) is not None:
                return key
        return self._new_key(call, suffix)

    def _new_key(self, call: ToolCall, suffix: str) -> str:
        assert self.run
        return self.run.call_key(f"{call['id'] or 'call'}{suffix}")


class Observer(BaseCallbackHandler):
    """Does nothing outside a handler."""

    run_inline = True
    raise_error = True

    def __init__(self) -> None:
        # By the id of the graph's run, and by the ids of the runs inside the graph.
        self._graphs: dict[UUID | None, Invocation] = {}
        self.members: dict[UUID | None, Invocation] = {}

    def on_chain_start(
        self, *_: Any, run_id: UUID, parent_run_id: UUID | None = None, tags: list[str] | None = None, **__: Any
    ) -> None:
        if running_job() and is_node(tags):
            started = Invocation(current_scope.get(), TAG_NOSTREAM in (tags or ()))
            self.members[run_id] = self._graphs.setdefault(parent_run_id, started)
        elif invocation := self.members.get(parent_run_id):
            self.members[run_id] = invocation

    def on_chain_end(self, outputs: Any = None, *, run_id: UUID, **__: Any) -> None:
        self.members.pop(run_id, None)
        if (invocation := self._graphs.pop(run_id, None)) and invocation.run:
            invocation.run.end()
            messages = messages_in(outputs.get("messages") if isinstance(outputs, dict) else outputs)
            if invocation.showing and messages:
                invocation.showing.catch_up(messages)

    def on_chain_error(self, error: BaseException, *, run_id: UUID, tags: list[str] | None = None, **_: Any) -> None:
        invocation = self._graphs.get(run_id) or self.members.get(run_id)
        if invocation and is_node(tags) and isinstance(error, Exception):
            invocation.has_failed = True
        # An agent that hands over to another ends with this exception.
        self.on_chain_end(error.args[0].update if isinstance(error, ParentCommand) else None, run_id=run_id)
        if invocation and invocation.run and isinstance(error, GraphInterrupt):
            raise refuse(invocation.run.job, NO_INTERRUPTS)
        # Built-in middleware may raise before the first step.
        if invocation and is_final(error) and (invocation.run or not isinstance(error, GraphRecursionError)):
            mark_permanent(error)

    def on_tool_start(self, serialized: dict[str, Any], *_: Any, parent_run_id: UUID | None = None, **__: Any) -> None:
        invocation = self._outside_step(parent_run_id)
        if invocation and any(serialized["name"] in rules for rules in invocation.rules.values()):
            raise refuse(current_job(), f"the tool {serialized['name']!r} would run without its approval: {ADVICE}")

    def _outside_step(self, run_id: UUID | None) -> Invocation | None:
        invocation = self.members.get(run_id)
        scope = current_scope.get()
        return invocation if invocation and (invocation.scope is scope or isinstance(scope, FinishedScope)) else None


OBSERVER = Observer()
register_configure_hook(ContextVar("agenthub.langchain.observer", default=OBSERVER), inheritable=True)


def is_node(tags: list[str] | None) -> bool:
    return any(each.startswith("graph:step:") for each in tags or ())


def streams_events() -> bool:
    """Whether the current hook runs under `astream_events` or `astream_log`."""
    for module, name in EVENT_HANDLERS:
        require("langchain-core", module, name)
    classes = tuple(getattr(module, name) for module, name in EVENT_HANDLERS)
    return any(isinstance(handler, classes) for handler in cast(Any, get_config()["callbacks"]).handlers)


def current_invocation() -> Invocation:
    """Call it in a hook, in a handler."""
    if invocation := OBSERVER.members.get(cast(Any, get_config()["callbacks"]).parent_run_id):
        return invocation
    raise refuse(current_job(), "LangGraph has not reported the start of a node: don't replace the node's `callbacks`")
