"""Records the tools of any toolset.

Pydantic AI records only toolsets of its own classes that have an id and are known to the agent's constructor, because
other engines run tools in another process. So one such toolset, the `Dispatcher`, makes the calls of all the others.
"""

from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, TypeVar

from pydantic_ai import AbstractToolset, FunctionToolset, RunContext, ToolsetTool, WrapperToolset

from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks._shared.undeclared import Watch
from agenthub.frameworks.pydantic_ai._run import Run

T = TypeVar("T")
Toolset = AbstractToolset[Any]
Tools = dict[str, ToolsetTool[Any]]

target: ContextVar["RecordedToolset"] = ContextVar("agenthub.pydantic_ai.target")


class Dispatcher(FunctionToolset[Any]):
    async def get_tools(self, ctx: RunContext[Any]) -> Tools:
        return await target.get().wrapped.get_tools(ctx)

    async def call_tool(
        self, name: str, tool_args: dict[str, Any], ctx: RunContext[Any], tool: ToolsetTool[Any]
    ) -> Any:
        run, toolset = target.get().run, target.get().wrapped
        watch = None if run.options.state is False else Watch(run.job, toolset, lambda: fields_in(toolset))
        result = await toolset.call_tool(name, tool_args, ctx, tool)
        for field in watch.lost() if watch else ():
            change = f"the tool {name!r} has changed {field!r} in its toolset, which a later run would lack"
            raise refuse(run.job, f"{change}: keep it as plain data in `deps`, and declare it with `state`")
        return result


DISPATCHER = Dispatcher(id="agenthub")


@dataclass
class RecordedToolset(WrapperToolset[Any]):
    run: Run
    dispatcher: Toolset
    """The `Dispatcher` inside Pydantic AI's durable wrapper."""

    def visit_and_replace(self, visitor: Callable[[Toolset], Toolset]) -> Toolset:
        return self

    async def get_tools(self, ctx: RunContext[Any]) -> Tools:
        tools = await self._dispatch(self.dispatcher.get_tools(ctx))
        self.run.tool_names.update(tools)
        return tools

    async def call_tool(
        self, name: str, tool_args: dict[str, Any], ctx: RunContext[Any], tool: ToolsetTool[Any]
    ) -> Any:
        if tool.tool_def.durable is False:
            return await self.wrapped.call_tool(name, tool_args, ctx, tool)
        return await self._dispatch(self.dispatcher.call_tool(name, tool_args, ctx, tool))

    async def _dispatch(self, call: Awaitable[T]) -> T:
        with setting(target, self):
            return await call


def fields_in(toolset: Toolset) -> dict[str, Any]:
    """What a tool may change in its toolset: the set of tools, and the attributes of the program's own class."""
    is_own = not type(toolset).__module__.startswith(("pydantic_ai.", "agenthub."))
    names = {"tools": list(toolset.tools)} if isinstance(toolset, FunctionToolset) else {}
    return (vars(toolset) if is_own else {}) | names
