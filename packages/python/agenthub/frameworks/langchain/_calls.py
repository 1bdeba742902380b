"""Runs one hook of a middleware as a step."""

import functools
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.config import get_config
from langgraph.constants import CONFIG_KEY_CHECKPOINTER
from langgraph.errors import GraphInterrupt
from langgraph.runtime import get_runtime

from agenthub._base.event_loops import running_loop
from agenthub._workers.job import Job
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.budgets import Budget
from agenthub.frameworks._shared.calling import dispatch, resolved
from agenthub.frameworks._shared.changes import report_change
from agenthub.frameworks._shared.fingerprints import subject_of
from agenthub.frameworks._shared.options import Options
from agenthub.frameworks._shared.refusals import began_in_version_1, refuse
from agenthub.frameworks.langchain._effects import Effects
from agenthub.frameworks.langchain._errors import NO_INTERRUPTS, Signal, recording_subtasks, wrapping_signals
from agenthub.frameworks.langchain._invocations import current_invocation, streams_events
from agenthub.frameworks.langchain._listener import Listener, current_listener
from agenthub.frameworks.langchain._results import Results
from agenthub.frameworks.langchain._transforms import Transformers

Hook = Callable[..., Any]

VOLATILE_FIELDS = "messages", "files", "shell_session_resources"
# In the `configurable` of a subgraph with `checkpointer=False`, and of the graphs inside it: the turn's listener.
NO_CHECKPOINTS = "__agenthub_no_checkpoints"


@dataclass(frozen=True)
class Settings:
    """The arguments of `durable`."""

    options: Options
    types: tuple[type, ...] = ()
    has_model_hooks: bool = False
    """Whether code of the program runs inside the steps of the model, and so may change the context there."""
    transformers: Transformers = field(default_factory=Transformers)


class Call(Listener):
    """A call of a model, a tool or a hook. Create it outside the step. `fingerprint` tells agents without names apart."""

    def __init__(self, job: Job, state: Any, settings: Settings, fingerprint: object = None) -> None:
        super().__init__(job, settings.options)
        config = get_config()
        if config["configurable"].get(CONFIG_KEY_CHECKPOINTER) and not self.is_in_turn:
            raise refuse(
                job,
                "the agent has a checkpointer, which would get the input again in every run of the handler: "
                "start the agent with `run_turn`, or remove the checkpointer, which approvals don't need here",
            )
        self.is_in_turn, self.output_in_turn = is_in_turn(), "none"
        self.settings, self.node_task, self.invocation = settings, node_task(), current_invocation()
        name = config.get("metadata", {}).get("lc_agent_name", "")
        self._agent, self._values, self._fingerprint = name or "", state, fingerprint
        # In replay version 1, the steps of a deep agent without a name end with "None".
        self.suffix = f":{name}" if name else "None" if name is None and began_in_version_1(job) else ""
        """What the names or keys of the agent's steps end with."""
        self.tool_key = ""
        self.has_asked = False
        """Whether outer middleware has repeated a question whose rule it lacks."""
        self.functions: list[Hook] = []
        """The program's tools or its hook, whose closures tell agents with equal prompts apart."""
        self.commands: list[Any] = []
        """The state updates of the middleware inside the step, which a later run does not call."""
        self.has_run = False
        self.is_shown = False
        """Whether the step of a model emits the response."""
        self.results = Results(settings.types, state["messages"])
        self.effects = Effects(job, state, self.results)

    @property
    def run(self) -> AgentRun:
        if not self.invocation.run:
            subject, values = identity_in(get_config())
            prompt, deps = [subject, self._fingerprint, prompt_of(self._values)], get_runtime().context
            messages = [each for each in self._values["messages"] if each.type != "system"]
            self.invocation.run = AgentRun(
                self.job,
                self._agent,
                prompt,
                self.options,
                input=[subject, prompt_of({**self._values, "messages": messages})],
                deps=deps,
                functions=[*values, *self.functions],
                step_errors=True,
            )
        return self.invocation.run

    async def step(self, record: Hook, name: str, function: Callable[[], object], key: str, **options: Any) -> Any:
        """`record` makes the step, like the methods of `AgentRun`."""
        has_event_stream = streams_events()
        try:
            stored = await resolved(record(name, functools.partial(self._try, name, function), key, **options))
        except Signal as signal:
            error = signal.args[0]
            if isinstance(error, GraphInterrupt) and not self.is_in_turn:
                raise refuse(self.job, NO_INTERRUPTS) from None
            raise error from error.__cause__
        if has_event_stream and not self.has_run:
            advice = "use `astream` with the modes 'messages', 'updates' and 'custom'"
            await report_change(self.job, "`astream_events` lacks the events of the calls that this run skips", advice)
        try:
            return self.results.load(self.effects.take(stored, is_replay=not self.has_run))
        except LookupError as error:
            advice = "list the class in `durable(types=[...])`"
            raise refuse(self.job, f"the result of the step {name!r} can't be read: {error}: {advice}") from None

    async def _try(self, name: str, function: Callable[[], object]) -> Any:
        self.has_run, self.has_stale_text = True, False
        self.begin_response()
        with self.listening(), recording_subtasks(), wrapping_signals(), self.effects.observing():
            result = await resolved(function())
            try:
                return self.effects.added_to(self.results.dump(result))
            except (RecursionError, TypeError, ValueError) as error:
                raise refuse(self.job, f"the result of the step {name!r} can't be stored: {error}") from None


def node_task() -> str:
    execution = get_runtime().execution_info
    return execution.task_id if execution else ""


def open_call() -> Call | None:
    """The call whose step outer middleware has begun in this node."""
    call = current_listener.get()
    return call if isinstance(call, Call) and call.node_task == node_task() else None


def is_in_turn() -> bool:
    """A subgraph without checkpoints begins again after a crash, so its agent needs steps as outside a turn."""
    listener = current_listener.get()
    return bool(listener and listener.turn and get_config()["configurable"].get(NO_CHECKPOINTS) is not listener.turn)


def identity_in(config: RunnableConfig) -> tuple[list[str], list[object]]:
    """Whom the program's `configurable` names, and all its values. A thread is often random, so it only breaks ties."""
    given = sorted(config.get("configurable", {}).items())
    own = {name: each for name, each in given if not name.startswith(("__", "checkpoint_"))}
    fields = {name: each for name, each in own.items() if name != "thread_id"}
    return subject_of(fields, Budget(), 1), list(own.values())


def prompt_of(state: Any) -> object:
    """The parts of an input that have no random ids or times, and the nodes of the graphs around the agent."""
    path = [each.partition(":")[0] for each in get_config()["configurable"]["checkpoint_ns"].split("|")[:-1]]
    fields = {
        name: each for name, each in state.items() if name not in VOLATILE_FIELDS and not name.startswith(("_", "pii_"))
    }
    blocks = [block for each in state["messages"] for block in each.content_blocks]
    return path, fields, [{name: part for name, part in block.items() if name != "id"} for block in blocks]


def blocking(job: Job, function: Hook, *arguments: object) -> Any:
    """Calls a coroutine function for a sync hook."""
    if running_loop():
        raise refuse(job, "`invoke` and `stream` block the event loop: in a coroutine, use `ainvoke` or `astream`")
    return dispatch(function(job, *arguments))
