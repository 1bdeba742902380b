"""One run of an agent in a handler: the SDK's runner gets copies of the agents, and is resumed after approvals."""

import contextlib
import contextvars
import copy
import dataclasses
import functools
import json
from collections.abc import AsyncIterator
from typing import Any

import agents
from agents import Agent, Handoff, RunConfig, RunContextWrapper, RunResult, RunResultStreaming

from agenthub._base.errors import PermanentError, RetryLater, StepMisuse
from agenthub._tasks.step_errors import StepError
from agenthub._workers.job import Job
from agenthub.frameworks._approvals import approve
from agenthub.frameworks.openai_agents._models import RecordedProvider, recorded_model, without_retries
from agenthub.frameworks.openai_agents._recording import Proxy, Recording, current_recording
from agenthub.frameworks.openai_agents._sessions import RecordedSession
from agenthub.frameworks.openai_agents._tools import recorded_tool


class AgentRun:
    """`options` has the arguments of the SDK's runner, by name."""

    def __init__(self, job: Job, options: dict[str, Any]) -> None:
        given, session = options.get("run_config") or {}, options.get("session")
        self._config = config = RunConfig(**given) if isinstance(given, dict) else given
        if isinstance(options["input"], agents.RunState) or config.input_queue is not None:
            raise StepMisuse("a RunState or an input queue can't be recorded: pass the messages as the input")
        if agents.is_openai_responses_compaction_aware_session(session):
            raise StepMisuse("compaction can't be recorded: pass the underlying session, and compact it in a step")
        if config.sandbox is not None:
            raise StepMisuse("a sandbox can't be recorded: call the SDK's own `Runner.run` in one step")
        self._owns_provider = isinstance(given, dict) and "model_provider" not in given
        self.recording = recording = Recording(job, options["starting_agent"].name)
        # By the id of the original, which is kept so that no other object gets that id.
        self._copies: dict[int, tuple[object, Any]] = {}
        self._options: dict[str, Any] = options | {
            "starting_agent": self._copy(options["starting_agent"]),
            "session": None if session is None else RecordedSession(session, recording),
            "run_config": dataclasses.replace(
                config,
                model=recorded_model(config.model, recording),
                model_provider=RecordedProvider(config.model_provider, recording),
                model_settings=without_retries(config.model_settings),
            ),
        }

    async def run(self) -> RunResult:
        token = current_recording.set(self.recording)
        try:
            async with self.running():
                while await self.is_resumed(result := await agents.Runner.run(**self._options)):
                    pass
                return result
        finally:
            current_recording.reset(token)

    def start_stream(self) -> RunResultStreaming:
        context = contextvars.copy_context()
        context.run(current_recording.set, self.recording)
        return context.run(lambda: agents.Runner.run_streamed(**self._options))

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        try:
            yield
        except agents.UserError as error:
            # The SDK wraps the exceptions of a tool, but a handler catches those of AgentHub by their class.
            if isinstance(inner := error.__cause__, (PermanentError, RetryLater, StepError)):
                raise inner from inner.__cause__
            raise
        finally:
            self.recording.end()
            if self._owns_provider:
                await self._config.model_provider.aclose()

    async def is_resumed(self, result: RunResult | RunResultStreaming) -> bool:
        """Asks for the approvals that have interrupted the run, and makes its state the next input."""
        recording = self.recording
        if not result.interruptions:
            if recording.is_guarded and not recording.outer and isinstance(result.final_output, str):
                await recording.job.emit(result.final_output)
            return False
        state = result.to_state()
        for call in result.interruptions:
            arguments: object = call.arguments or {}
            with contextlib.suppress(ValueError):
                arguments = json.loads(call.arguments or "", parse_constant=str)
            is_approved = await approve(recording.job, call.name or "", recording.key(call.call_id), arguments)
            (state.approve if is_approved else state.reject)(call)
        self._options |= {"input": state, "context": None, "previous_response_id": None, "conversation_id": None}
        return True

    def _copy(self, original: Any) -> Any:
        """The copy of an agent, a handoff or a tool. Handoffs may form cycles."""
        if isinstance(original, Handoff):
            return dataclasses.replace(original, on_invoke_handoff=functools.partial(self._hand_off, original))
        if id(original) in self._copies:
            return self._copies[id(original)][1]
        is_agent = isinstance(original, Agent)
        # Unlike `clone`, `copy` keeps the default settings and the attributes of a subclass.
        copied: Any = copy.copy(original) if is_agent else recorded_tool(original, self.recording, self._config)
        self._copies[id(original)] = original, copied
        if is_agent:
            copied.get_all_tools = functools.partial(self._tools_of, copied)
            copied.model = recorded_model(original.model, self.recording)
            copied.model_settings = without_retries(original.model_settings)
            copied.handoffs = list(map(self._copy, original.handoffs))
        return copied

    async def _tools_of(self, agent: Agent[Any], run_context: RunContextWrapper[Any]) -> list[agents.Tool]:
        """The SDK calls this before each turn. The result includes the tools of MCP servers."""
        self.recording.is_guarded = bool(agent.output_guardrails or self._config.output_guardrails)
        return list(map(self._copy, await type(agent).get_all_tools(agent, run_context)))

    async def _hand_off(self, handoff: Handoff[Any, Any], context: RunContextWrapper[Any], arguments: str) -> Any:
        return self._copy(await handoff.on_invoke_handoff(context, arguments))


class ResumedStream(Proxy):
    """The result of the latest resumption, with the events of all resumptions."""

    def __init__(self, run: AgentRun) -> None:
        super().__init__(run.start_stream(), run.recording)
        self._run, self._is_over = run, False

    def cancel(self, mode: str = "immediate") -> None:
        self._is_over = True
        self.target.cancel(mode)

    async def stream_events(self) -> AsyncIterator[agents.StreamEvent]:
        async with self._run.running():
            while True:
                async with contextlib.aclosing(self.target.stream_events()) as events:
                    async for event in events:
                        yield event
                if self._is_over or not await self._run.is_resumed(self.target):
                    break
                self.target = self._run.start_stream()
            self._is_over = True
