"""Records each call of a function tool as a step."""

import asyncio
import copy
import dataclasses
import math
import time
from contextvars import ContextVar
from functools import partial
from typing import Any

import agents
from agents import FunctionTool
from agents import tool as sdk
from agents.tool import invoke_function_tool
from agents.tool_context import ToolContext

from agenthub._base.logs import log
from agenthub._payloads.expired_rows import load_tool_rows
from agenthub._steps.warnings import ACCEPT_STORED
from agenthub._tasks.step_errors import StepError
from agenthub._workers.job import Job
from agenthub.frameworks._shared.changes import report_change
from agenthub.frameworks._shared.refusals import refuse, run_of
from agenthub.frameworks.openai_agents._approvals import recorded_policy
from agenthub.frameworks.openai_agents._decisions import recorded_guardrails
from agenthub.frameworks.openai_agents._errors import ends_attempt, invalid_call, is_outage
from agenthub.frameworks.openai_agents._internals import require_default_runner
from agenthub.frameworks.openai_agents._proxies import Proxy, original
from agenthub.frameworks.openai_agents._recording import Recording
from agenthub.frameworks.openai_agents._threads import keeping_threads
from agenthub.frameworks.openai_agents._tool_outputs import exact_form, model_form, output_of
from agenthub.frameworks.openai_agents._usage import add_usage, counting_usage

error_text = sdk.maybe_invoke_function_tool_failure_error_function

# Example: a tool reserves a seat in a step and sleeps, and then runs again. The model would choose a second seat.
INVALID_ARGUMENTS = (
    "the recorded arguments of the tool {!r} are no longer valid, although an earlier run has begun the call"
)


@dataclasses.dataclass
class AgentToolCall:
    """The call of a tool of `Agent.as_tool`."""

    job: Job
    tool_call: object
    is_recorded: bool = False


current_agent_tool: ContextVar[AgentToolCall | None] = ContextVar("agenthub.current_agent_tool", default=None)


def recorded_function_tool(recording: Recording, tool: FunctionTool) -> FunctionTool:
    if is_agent(tool):
        require_default_runner()
    raising = sdk.set_function_tool_failure_error_function(copy.copy(tool), None)
    recorded = copy.copy(raising)
    recorded.on_invoke_tool = Invoker(raising.on_invoke_tool, _recording=recording, _tool=tool, _raising=raising)
    recorded.timeout_seconds = None
    recorded.needs_approval = recorded_policy(recording, tool)
    recorded.tool_input_guardrails = recorded_guardrails(recording, tool.tool_input_guardrails)
    recorded.tool_output_guardrails = recorded_guardrails(recording, tool.tool_output_guardrails)
    return recorded


class Invoker(Proxy):
    """Replaces `on_invoke_tool`. The timeout and the error function apply inside the step, so their text is recorded."""

    _recording: Recording
    _tool: FunctionTool
    _raising: FunctionTool

    async def __call__(self, context: ToolContext[Any], arguments: str) -> Any:
        recording, tool, name = self._recording, self._tool, f"tool:{self._tool.name}"
        # A tool may pass these to the SDK's own runner, whose model calls must not count as this run's.
        context.run_config, context.agent = recording.config, original(context.agent)
        key = recording.next_key(name, context.tool_call_id)
        recording.tool_calls += 1
        async with keeping_threads(recording, tool, name, key):
            stored = await recording.run.tool(name, partial(self._call, context, arguments), key)
            if "invalid" in stored:
                raise invalid_call(recording, name, stored["invalid"])
        add_usage(context, stored)
        if "is_error" in stored:
            recording.output.failed.add(context.tool_call_id)
        output = output_of(recording.job, tool, stored)
        if tool.output_json_schema and isinstance(output, str) and not output.lstrip().startswith("{"):
            # The SDK exempts an error text from the schema only after a call of its default error function.
            default = sdk.set_function_tool_failure_error_function(copy.copy(tool))
            await error_text(function_tool=default, context=context, error=asyncio.CancelledError())
        return output

    async def _call(self, context: ToolContext[Any], arguments: str) -> dict[str, Any]:
        try:
            with counting_usage(context) as stored:
                output = await self._invoke(context, arguments, stored)
        except agents.ModelBehaviorError as error:
            if not has_invalid_arguments(error):
                raise
            return {"invalid": error.message}
        load_tool_rows(output)
        return stored | (exact_form(context.tool_call, output) or model_form(self._tool, context.tool_call, output))

    async def _invoke(self, context: ToolContext[Any], arguments: str, stored: dict[str, Any]) -> object:
        recording, tool = self._recording, self._tool
        call = AgentToolCall(recording.job, context.tool_call) if is_agent(tool) else None
        token, requests = current_agent_tool.set(call), context.usage.requests
        deadline = time.monotonic() + (tool.timeout_seconds or math.inf)
        try:
            output = await invoke_function_tool(function_tool=self._raising, context=context, arguments=arguments)
            # The SDK returns the text about a timeout like a result.
            if isinstance(output, str) and time.monotonic() >= deadline:
                stored["is_error"] = True
            return output
        except (Exception, asyncio.CancelledError) as error:
            run = run_of(recording.job)
            if has_invalid_arguments(error) and run.journal.has_records_in(run.scope().id):
                await report_change(recording.job, INVALID_ARGUMENTS.format(tool.name), ACCEPT_STORED)
            # As a text, the outage of a sub-agent's provider would let the task succeed without that agent's work.
            has_fallback = sdk.resolve_function_tool_failure_error_function(tool) is not sdk.default_tool_error_function
            is_own_timeout = type(error) is agents.ToolTimeoutError and error.tool_name == tool.name
            if is_own_timeout or ends_attempt(recording, error) or (is_outage(error) and not has_fallback):
                raise
            if (text := await error_text(function_tool=tool, context=context, error=error)) is None:
                raise
            kind = type(error).__name__
            log.warning("the tool %r has raised %s, so the model gets an error text", tool.name, kind, exc_info=error)
            stored["is_error"] = True
            return text
        finally:
            current_agent_tool.reset(token)
            if call and not call.is_recorded and context.usage.requests > requests:
                advice = "run it with this `Runner` in a function tool"
                refuse(call.job, f"the agent of the tool {tool.name!r} has run without steps: {advice}")


def has_invalid_arguments(error: BaseException) -> bool:
    is_own = isinstance(error, agents.ModelBehaviorError) and not isinstance(error, StepError)
    return is_own and str(error).startswith("Invalid JSON input for tool")


def is_agent(tool: FunctionTool) -> bool:
    return getattr(sdk.get_function_tool_origin(tool), "type", None) == agents.ToolOriginType.AGENT_AS_TOOL
