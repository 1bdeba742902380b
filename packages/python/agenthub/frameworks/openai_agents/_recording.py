"""What the wrappers of agents, models, tools and sessions share during one call of the runner."""

import dataclasses
from collections import Counter
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from agents import Agent, RunConfig, RunContextWrapper

from agenthub._workers.job import Job
from agenthub.frameworks._keys import bounded_key
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.approvers import ApprovalRequest
from agenthub.frameworks._shared.fingerprints import without_instructions
from agenthub.frameworks._shared.options import Options
from agenthub.frameworks._shared.output import Output
from agenthub.frameworks._shared.steps import is_recorded
from agenthub.frameworks.openai_agents._output import RunOutput

current_recording: ContextVar["Recording | None"] = ContextVar("agenthub.current_recording", default=None)

UNSET_IF_NONE = "answerers", "stream"


@dataclasses.dataclass(frozen=True)
class RunnerOptions(Options):
    requires_finish_reason: bool = True


class Recording:
    """The keys of its steps begin with the first agent's name, and with `#2` in the second run of that agent."""

    def __init__(self, job: Job, arguments: dict[str, Any], config: RunConfig, options: dict[str, Any]) -> None:
        current = current_recording.get()
        self.job: Job = job
        self.outer: Recording | None = current if current and current.job is job else None
        """The recording whose tool, guardrail or hook has made the call."""
        self.config = config
        """As the program has given it."""
        self.agent: Agent[Any] = arguments["starting_agent"]
        """The agent of the current turn."""
        self.signal: Exception | None = None
        """An error for the broker, which the SDK may have turned into text for the model."""
        self.agent_errors: list[BaseException] = []
        """The errors of the model calls, and of the agents in tools."""
        self.tool_calls = 0
        """How many tools have begun to act on the last response."""
        self.threads: set[str] = set()
        """The ids of the running steps of synchronous tools."""
        self.invalid_calls: list[BaseException] = []
        """The errors of tool calls whose arguments were invalid."""
        self.calls: list[tuple[str, ApprovalRequest]] = []
        """The tool calls of the last response, with their ids."""
        self.asked: dict[str, ApprovalRequest] = {}
        """By id: those about which an earlier run has asked, and this one has not."""
        self.cancel_stream: Callable[[], None] = lambda: None
        self.is_stream_cancelled = False

        agent, context = self.agent, arguments.get("context")
        name = self.outer.key(agent.name) if self.outer else agent.name
        instructions = agent.instructions if isinstance(agent.instructions, str) else None
        model = config.model or agent.model
        model_name = next((each for each in (model, getattr(model, "model", None)) if isinstance(each, str)), None)
        inherited = dataclasses.replace(self.outer.options, state=None, output=None) if self.outer else RunnerOptions()
        options = {name: each for name, each in options.items() if each is not None or name not in UNSET_IF_NONE}
        self.options: RunnerOptions = dataclasses.replace(inherited, **options)
        self.deps = context.context if isinstance(context, RunContextWrapper) else context
        self.run: AgentRun = AgentRun(
            job,
            name,
            [arguments["input"], instructions, model_name],
            self.options,
            input=without_instructions(arguments["input"]),
            deps=self.deps,
            functions=[conversation_of(arguments), agent.instructions, *map(function_of, agent.tools)],
            step_errors=True,
            is_always_numbered=True,
        )
        guardrails = len(agent.input_guardrails) + len(config.input_guardrails or ())
        target = Output(job, self.options.output, self.outer.output.target if self.outer else None)
        self.output: RunOutput = RunOutput(target, 0 if self.run.began_in_version_1 else guardrails)
        self._prefix: str = name + self.run.suffix
        self._counts: Counter[tuple[str, str]] = Counter()

    @property
    def has_output_guardrails(self) -> bool:
        return bool(self.agent.output_guardrails or self.config.output_guardrails)

    @property
    def has_state(self) -> bool:
        return bool(self.run.options.state or (self.outer and self.outer.has_state))

    def key(self, call_id: object) -> str:
        """The SDK refuses a call id that is repeated within a run, but another run may use the same id."""
        return bounded_key(f"{self._prefix}/{call_id}")

    def has_record(self, step: str, call_id: str = "") -> bool:
        """Whether the step that would get the next key has a record."""
        return is_recorded(self.job, step, self._upcoming_key(step, call_id))

    def has_continued_before(self) -> bool:
        """Whether an earlier run has done more with the last response than this one."""
        return (
            self.has_record("model")
            or bool(self.asked)
            or any(self.has_record(f"tool:{call.tool}", call_id) for call_id, call in self.calls)
        )

    def next_key(self, step: str, call_id: str = "") -> str:
        """Raises a pending signal, so that no step follows it."""
        if self.signal:
            raise self.signal
        key = self._upcoming_key(step, call_id)
        self._counts[step, call_id] += 1
        return key

    def _upcoming_key(self, step: str, call_id: str) -> str:
        count = self._counts[step, call_id] + 1
        return self.key(f"{call_id}#{count}" if call_id and count > 1 else call_id or count)


def function_of(tool: object) -> object:
    return getattr(tool, "__wrapped__", None) or getattr(tool, "on_invoke_tool", None)


def conversation_of(arguments: dict[str, Any]) -> object:
    # The property `session_id` of some sessions raises before their first use.
    session_id = getattr(arguments.get("session"), "__dict__", {}).get("session_id")
    return session_id or arguments.get("conversation_id") or arguments.get("previous_response_id")
