"""Records each call of a function tool as a step. Hosted tools run within the model's step."""

import asyncio
import contextlib
import copy
import dataclasses
import inspect
import typing
from functools import partial
from typing import Any

import agents
from agents import FunctionTool, Tool, Usage
from agents import tool as sdk
from agents.tool_context import ToolContext
from pydantic import PydanticUserError, TypeAdapter

from agenthub._base.errors import StepMisuse
from agenthub._base.logs import log
from agenthub._tasks.failures import classify, is_cancellation
from agenthub._tasks.messages import TaskFailedError
from agenthub.frameworks.openai_agents._recording import Proxy, Recording

LOCAL_TOOLS = FunctionTool, agents.ApplyPatchTool, agents.ComputerTool, agents.CustomTool, agents.LocalShellTool
JSON: TypeAdapter[Any] = TypeAdapter(Any)
USAGE = TypeAdapter(Usage)

error_text = sdk.maybe_invoke_function_tool_failure_error_function


def recorded_tool(tool: Tool, recording: Recording, config: agents.RunConfig) -> Tool:
    """`config` is the one that the caller of the runner has given."""
    if isinstance(tool, FunctionTool):
        return Invoker(tool, recording, config).recorded_tool()
    if is_local(tool):
        raise StepMisuse(f"the calls of the {type(tool).__name__} can't be recorded: replace it with a function tool")
    return tool


class Invoker(Proxy):
    """Replaces `on_invoke_tool`. The timeout and the error function apply inside the step, so their text is recorded."""

    def __init__(self, tool: FunctionTool, recording: Recording, config: agents.RunConfig) -> None:
        self._tool, self._config = tool, config
        self._raising = sdk.set_function_tool_failure_error_function(copy.copy(tool), None)
        self._decisions: dict[str, bool] = {}
        super().__init__(self._raising.on_invoke_tool, recording)

    def recorded_tool(self) -> FunctionTool:
        tool = copy.copy(self._raising)
        tool.on_invoke_tool, tool.timeout_seconds = self, None
        if callable(tool.needs_approval):
            tool.needs_approval = partial(self._needs_approval, tool.needs_approval)
        return tool

    async def __call__(self, context: ToolContext[Any], arguments: str) -> Any:
        tool = self._tool
        # The SDK repeats this check only for the very objects in `agent.tools`.
        if callable(tool.is_enabled) and not await result_of(tool.is_enabled, context, context.agent):
            raise agents.ModelBehaviorError(f"Tool {tool.name} is currently disabled.")
        # A tool may pass the configuration to the SDK's own runner, whose model calls must not count as this run's.
        context.run_config = self._config
        call = self._call_agent if is_agent(tool) else self._call
        stored = await self.recording.step(f"tool:{tool.name}", partial(call, context, arguments), context.tool_call_id)
        if "usage" in stored:
            context.usage.add(USAGE.validate_python(stored["usage"]))
        output = adapter_of(tool).validate_json(stored["typed"]) if "typed" in stored else stored["output"]
        if tool.output_json_schema and isinstance(output, str) and not output.lstrip().startswith("{"):
            # The SDK exempts an error text from the schema only after a call of its default error function.
            default = sdk.set_function_tool_failure_error_function(copy.copy(tool))
            await error_text(function_tool=default, context=context, error=asyncio.CancelledError())
        return output

    async def _needs_approval(self, policy: Any, context: object, arguments: object, call_id: str) -> bool:
        """If the policy decided differently in a later run, a refused call would be executed."""

        async def decide() -> bool:
            return bool(await result_of(policy, context, arguments, call_id))

        if call_id not in self._decisions:
            self._decisions[call_id] = await self.recording.step(f"needs-approval:{self._tool.name}", decide, call_id)
        return self._decisions[call_id]

    async def _call(self, context: ToolContext[Any], arguments: str) -> dict[str, Any]:
        tool, state = self._tool, repr(context.context)
        try:
            output = await sdk.invoke_function_tool(function_tool=self._raising, context=context, arguments=arguments)
        except (Exception, asyncio.CancelledError) as error:
            output = None if ends_attempt(error) else await error_text(function_tool=tool, context=context, error=error)
            if output is None:
                raise
            log.warning("the tool %r has raised %s, so the model gets an error text", tool.name, type(error).__name__)
        if repr(context.context) != state:
            log.warning("a later run will lack what the tool %r has changed in the context: use on_tool_end", tool.name)
        return encoded(tool, context, output)

    async def _call_agent(self, context: ToolContext[Any], arguments: str) -> dict[str, Any]:
        """The SDK runs the agent of `as_tool` with its own runner, so only the whole call can be recorded."""
        inner = copy.copy(context)
        inner.usage = Usage()
        inner.run_config = dataclasses.replace(self._config, call_model_input_filter=self._refuse_local_tools)
        try:
            stored = await self._call(inner, arguments)
        finally:
            self.recording.job.report_cost(inner.usage.input_tokens + inner.usage.output_tokens)
        if stored == {"output": None}:
            raise StepMisuse(f"the agent of the tool {self._tool.name!r} can't ask for an approval: use a handoff")
        return stored | {"usage": USAGE.dump_python(inner.usage, mode="json")}

    async def _refuse_local_tools(self, call: agents.run.CallModelData[Any]) -> Any:
        if call.agent.mcp_servers or any(map(is_local, call.agent.tools)):
            raise StepMisuse(
                f"the tools of the agent {call.agent.name!r} can't be recorded inside `as_tool`: use a handoff, or "
                "call AgentHub's `Runner.run` in a function tool"
            )
        return await result_of(self._config.call_model_input_filter or (lambda _: call.model_data), call)


def is_local(tool: Tool) -> bool:
    return isinstance(tool, LOCAL_TOOLS) or (isinstance(tool, agents.ShellTool) and tool.executor is not None)


def is_agent(tool: FunctionTool) -> bool:
    return getattr(sdk.get_function_tool_origin(tool), "type", None) == agents.ToolOriginType.AGENT_AS_TOOL


def ends_attempt(error: BaseException) -> bool:
    """Whether the error is meant for the broker, and not for the model."""
    if isinstance(error, asyncio.CancelledError):
        return bool((task := asyncio.current_task()) and task.cancelling())
    verdict = classify(error)
    is_permanent = verdict.permanent and not isinstance(error, TaskFailedError)
    return is_permanent or bool(verdict.retry_later_ms) or is_cancellation(error)


def encoded(tool: FunctionTool, context: ToolContext[Any], output: object) -> dict[str, Any]:
    """The first form of the output that gives the model the same input: the annotated type, JSON, or text."""
    if not isinstance(output, str) and context.tool_call:
        item_of = partial(agents.ItemHelpers.tool_call_output_item, context.tool_call)
        for is_typed in True, False:
            with contextlib.suppress(AttributeError, KeyError, NameError, PydanticUserError, TypeError, ValueError):
                adapter = adapter_of(tool) if is_typed else JSON
                text = adapter.dump_json(output, by_alias=True, warnings="error").decode()
                if item_of(restored := adapter.validate_json(text)) == item_of(output) or tool.output_json_schema:
                    return {"typed": text} if is_typed else {"output": restored}
    return {"output": output if isinstance(output, str) else str(output)}


def adapter_of(tool: FunctionTool) -> TypeAdapter[Any]:
    return TypeAdapter(typing.get_type_hints(tool.__wrapped__, include_extras=True)["return"])


async def result_of(function: Any, *args: object) -> Any:
    return await value if inspect.isawaitable(value := function(*args)) else value
