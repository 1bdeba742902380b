"""The agents that the SDK's runner gets. They read the program's agents at each use, because hooks may change those."""

import copy
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from agents import Agent, FunctionTool, Handoff, RunContextWrapper

from agenthub.frameworks.openai_agents._decisions import decide, recorded_condition, recorded_guardrails
from agenthub.frameworks.openai_agents._errors import call_hook
from agenthub.frameworks.openai_agents._handoffs import recorded_handoff
from agenthub.frameworks.openai_agents._internals import SERVER_READER, TOOL_READERS, require_recordable
from agenthub.frameworks.openai_agents._models import recorded_model, runner_settings
from agenthub.frameworks.openai_agents._native_tools import recorded_native_tool, recorded_server
from agenthub.frameworks.openai_agents._proxies import Proxy, original
from agenthub.frameworks.openai_agents._recording import Recording
from agenthub.frameworks.openai_agents._structured import RecordedSchema
from agenthub.frameworks.openai_agents._tools import recorded_function_tool


class Wrappers:
    """Has one wrapper for each object, because the SDK compares agents and tools by identity."""

    def __init__(self, recording: Recording) -> None:
        self.recording = recording
        self._wrappers: dict[tuple[int, object], Any] = {}
        # By the id of the wrapper. An original is kept, so that no other object gets its id.
        self._originals: dict[int, object] = {}

    def of(self, value: Any, wrap: Callable[[Recording, Any], object]) -> Any:
        if (key := (id(value), wrap)) not in self._wrappers:
            wrapper = self._wrappers[key] = wrap(self.recording, value)
            self._originals[id(wrapper)] = self._originals.get(id(value), value)
        return self._wrappers[key]

    def agent(self, agent: Agent[Any]) -> Any:
        return self.of(original(agent), self._wrap_agent)

    def handoff(self, target: Agent[Any] | Handoff[Any, Any]) -> Any:
        return (
            recorded_handoff(self.recording, target, self.agent) if isinstance(target, Handoff) else self.agent(target)
        )

    def tool(self, tool: object) -> Any:
        return self.of(tool, recorded_function_tool if isinstance(tool, FunctionTool) else recorded_native_tool)

    def conditional(self, tool: object) -> Any:
        return self.of(tool, conditional_tool) if callable(getattr(tool, "is_enabled", None)) else tool

    def configured_tool(self, tool: object) -> Any:
        """The SDK may pass a tool that it has got from here."""
        return self.tool(self.conditional(self._originals.get(id(tool), tool)))

    def server(self, server: object) -> Any:
        return self.of(server, recorded_server)

    def hooks(self, hooks: object) -> Any:
        """Hooks are no steps. They only get the program's own agents and tools."""

        async def call(name: str, *args: object, **kwargs: object) -> object:
            originals = [self._originals.get(id(each), each) for each in args]
            return await call_hook(getattr(hooks, name), *originals, **kwargs)

        methods = {name: partial(call, name) for name in dir(hooks) if name.startswith("on_")}
        return None if hooks is None else Proxy(hooks, **methods)

    def _wrap_agent(self, recording: Recording, agent: Agent[Any]) -> "RecordedAgent":
        require_recordable(recording.job, agent)
        return RecordedAgent(agent, _recording=recording, _wrappers=self)


class RecordedAgent(Proxy):
    _recording: Recording
    _wrappers: Wrappers

    def __getattr__(self, name: str) -> Any:
        value = super().__getattr__(name)
        recording, wrappers = self._recording, self._wrappers
        match name:
            case "model":
                value = wrappers.of(value, recorded_model)
            case "model_settings":
                value = runner_settings(recording, value)
            case "output_type" if value not in (None, str):
                value = wrappers.of(value, RecordedSchema)
            case "tools":
                value = list(map(wrappers.configured_tool, value))
            case _ if name in TOOL_READERS:
                value = wrapping_results(value, wrappers.configured_tool)
            case "mcp_servers":
                value = list(map(wrappers.server, value))
            case _ if name == SERVER_READER:
                value = wrapping_results(value, wrappers.server)
            case "handoffs":
                value = list(map(wrappers.handoff, value))
            case "hooks":
                value = wrappers.hooks(value)
            case "input_guardrails" | "output_guardrails":
                value = recorded_guardrails(recording, value)
            case "tool_use_behavior" if callable(value):
                value = partial(decide, recording, "tool-use-behavior", value)
        return value

    def __setattr__(self, name: str, value: object) -> None:
        # The SDK binds approvals to a private attribute, which concurrent runs of one agent must not overwrite.
        if name.startswith("_"):
            vars(self)[name] = value
        else:
            super().__setattr__(name, value)

    async def get_all_tools(self, run_context: RunContextWrapper[Any]) -> list[Any]:
        """The SDK calls this before each turn. It may copy tools, so their calls are wrapped afterwards."""
        agent = self._recording.agent = self.wrapped
        get_mcp_tools = partial(type(agent).get_mcp_tools, self)
        tools = list(map(self._wrappers.conditional, agent.tools))
        lister = Proxy(agent, tools=tools, _configured_tools=lambda: tools, get_mcp_tools=get_mcp_tools)
        return list(map(self._wrappers.tool, await type(agent).get_all_tools(lister, run_context)))


def wrapping_results(method: Callable[..., Iterable[object]], wrap: Callable[[object], object]) -> Callable[..., Any]:
    """For a method that is bound to the program's agent, and so returns the program's objects."""
    return lambda *args, **kwargs: list(map(wrap, method(*args, **kwargs)))


def conditional_tool(recording: Recording, tool: FunctionTool) -> FunctionTool:
    copied = copy.copy(tool)
    copied.is_enabled = recorded_condition(recording, f"is-enabled:{tool.name}", tool.is_enabled)
    return copied
