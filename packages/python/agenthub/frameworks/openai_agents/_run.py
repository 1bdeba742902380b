"""One call of the runner in a handler. The SDK's runner gets recorded agents, and is resumed after approvals."""

import contextlib
import contextvars
import dataclasses
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import agents
from agents import RunConfig, RunResult, RunResultStreaming

from agenthub._workers.job import Job
from agenthub.frameworks._shared.approvals import ask_approval
from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.changes import REJECTED_RESPONSE, report_change
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks.openai_agents._agents import Wrappers
from agenthub.frameworks.openai_agents._approvals import arguments_of
from agenthub.frameworks.openai_agents._decisions import decide, recorded_guardrails
from agenthub.frameworks.openai_agents._errors import error_of_run
from agenthub.frameworks.openai_agents._internals import require_recordable, unwrap_last_agent
from agenthub.frameworks.openai_agents._models import recorded_model, recorded_provider, runner_settings
from agenthub.frameworks.openai_agents._proxies import Proxy, call_program, original, original_fields
from agenthub.frameworks.openai_agents._recording import Recording, current_recording
from agenthub.frameworks.openai_agents._sessions import recorded_session
from agenthub.frameworks.openai_agents._unstored import remove_stand_ins


class RunnerCall:
    """`arguments` has the arguments of the SDK's `runner` by name, and `options` has those of the adapter."""

    def __init__(self, job: Job, runner: Any, arguments: dict[str, Any], options: dict[str, Any]) -> None:
        given, session = arguments.get("run_config") or {}, arguments.get("session")
        config = RunConfig(**given) if isinstance(given, dict) else given
        if isinstance(arguments["input"], agents.RunState) or getattr(config, "input_queue", None) is not None:
            raise refuse(job, "a RunState or an input queue can't be recorded: pass the messages as the input")
        if agents.is_openai_responses_compaction_aware_session(session):
            raise refuse(job, "compaction can't be recorded: pass the underlying session, and compact it in a step")
        if config.sandbox is not None:
            raise refuse(job, "a sandbox can't be recorded: call the SDK's own `Runner.run` in one step")
        require_recordable(job, arguments["starting_agent"])
        self._runner, self._owns_provider = runner, isinstance(given, dict) and "model_provider" not in given
        self.recording = recording = Recording(job, arguments, config, options)
        wrappers, handlers = Wrappers(recording), arguments.get("error_handlers")
        if session is not None:
            session = recorded_session(recording, session, is_in_agent_tool=runner is not agents.Runner)
        if handlers:
            handlers = {
                kind: each and partial(decide, recording, f"error-handler:{kind}", each)
                for kind, each in handlers.items()
            }
        self._arguments: dict[str, Any] = arguments | {
            "starting_agent": wrappers.agent(arguments["starting_agent"]),
            "hooks": showing_results(recording, wrappers.hooks(arguments.get("hooks"))),
            "run_config": recorded_config(recording),
            "session": session,
            "error_handlers": handlers,
        }

    async def run(self) -> RunResult:
        with setting(current_recording, self.recording):
            async with self.running():
                while True:
                    result: RunResult = await self._runner.run(**self._arguments)
                    if not await self.is_resumed(result):
                        vars(result).update(original_fields(result))
                        unwrap_last_agent(result)
                        return result

    def start_stream(self) -> RunResultStreaming:
        context = contextvars.copy_context()
        context.run(current_recording.set, self.recording)
        result: RunResultStreaming = context.run(self._runner.run_streamed, **self._arguments)
        return result

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        try:
            yield
        except Exception as error:
            remove_stand_ins(error)
            if type(error) is agents.ModelBehaviorError and self.recording.has_continued_before():
                await report_change(self.recording.job, REJECTED_RESPONSE)
            if (raised := self.recording.signal or error_of_run(self.recording, error)) is error:
                raise
            raise raised from raised.__cause__
        finally:
            self.recording.run.end()
            if self._owns_provider:
                await self.recording.config.model_provider.aclose()

    async def is_resumed(self, result: RunResult | RunResultStreaming) -> bool:
        """Asks for the approvals that have interrupted the run, and makes its state the next input."""
        recording = self.recording
        if recording.signal:
            raise recording.signal
        if not result.interruptions:
            await recording.output.show_results_in(each.raw_item for each in result.new_items)
            if recording.has_output_guardrails and isinstance(result.final_output, str):
                await recording.output.show_final_text(result.final_output, recording.key("final"))
            return False
        state = result.to_state()
        for call in result.interruptions:
            await recording.output.mark_question(call.call_id, recording.key(call.call_id))
            answer = await ask_approval(
                recording.job,
                call.name or "",
                recording.key(call.call_id),
                arguments_of(call),
                recording.options.answerers,
            )
            recording.asked.pop(call.call_id or "", None)
            if answer.approved:
                state.approve(call)
            else:
                state.reject(call, rejection_message=answer.reason or None)
                await recording.output.show_denial(call.call_id)
        self._arguments |= {"input": state, "context": None, "previous_response_id": None, "conversation_id": None}
        return True


def showing_results(recording: Recording, hooks: Any) -> Any:
    """`on_tool_end` gets a tool's result after the tool's guardrails."""
    if not recording.output.target.has_parts:
        return hooks
    given = agents.RunHooks[Any]() if hooks is None else hooks

    async def on_tool_end(context: Any, agent: Any, tool: Any, result: object) -> None:
        await given.on_tool_end(context, agent, tool, result)
        # The result may become the final output, which the guardrails have yet to check.
        if not (recording.has_output_guardrails and agent.tool_use_behavior != "run_llm_again"):
            await recording.output.show_result(getattr(context, "tool_call_id", None), result)

    async def on_handoff(context: Any, from_agent: Any, to_agent: Any) -> None:
        await given.on_handoff(context=context, from_agent=from_agent, to_agent=to_agent)
        await recording.output.show_handoff(to_agent.name)

    return Proxy(given, on_tool_end=on_tool_end, on_handoff=on_handoff)


def recorded_config(recording: Recording) -> RunConfig:
    config = recording.config
    model_filter, handoff_filter = config.call_model_input_filter, config.handoff_input_filter
    formatter = config.tool_error_formatter
    return dataclasses.replace(
        config,
        model=recorded_model(recording, config.model),
        model_provider=recorded_provider(recording),
        model_settings=runner_settings(recording, config.model_settings),
        input_guardrails=recorded_guardrails(recording, config.input_guardrails),
        output_guardrails=recorded_guardrails(recording, config.output_guardrails),
        call_model_input_filter=partial(call_program, model_filter) if model_filter else None,
        handoff_input_filter=partial(call_program, handoff_filter) if handoff_filter else None,
        tool_error_formatter=partial(format_tool_error, recording, formatter) if formatter else None,
    )


async def format_tool_error(recording: Recording, formatter: Any, error: agents.ToolErrorFormatterArgs[Any]) -> Any:
    return await decide(recording, f"tool-error:{error.kind}", formatter, error, call_id=error.call_id)


class ResumedStream(Proxy):
    """The result of the latest resumption, with the events of all resumptions."""

    _call: RunnerCall

    def __init__(self, call: RunnerCall) -> None:
        super().__init__(call.start_stream(), _call=call, _is_over=False)
        call.recording.cancel_stream = self.cancel

    def __getattr__(self, name: str) -> Any:
        return original(super().__getattr__(name))

    def __str__(self) -> str:
        return str(self.wrapped)

    def cancel(self, mode: str = "immediate") -> None:
        self._is_over = True
        self._call.recording.is_stream_cancelled |= mode == "immediate"
        self.wrapped.cancel(mode)

    async def stream_events(self) -> AsyncIterator[agents.StreamEvent]:
        async with self._call.running():
            while True:
                async with contextlib.aclosing(self.wrapped.stream_events()) as events:
                    async for event in events:
                        yield original(event)
                if self._is_over or not await self._call.is_resumed(self.wrapped):
                    break
                self.wrapped = self._call.start_stream()
            self._is_over = True
