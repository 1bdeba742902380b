"""What one run emits. The events of tools, and all events that the program processes, are emitted outside the steps."""

import inspect
from collections.abc import AsyncIterable, AsyncIterator, Sequence
from typing import Any

from pydantic_ai import (
    AgentRunResult,
    AgentStreamEvent,
    DeferredToolRequests,
    FunctionToolCallEvent,
    FunctionToolResultEvent,
    RunContext,
    ToolCallPart,
)
from pydantic_ai.capabilities import AbstractCapability, CombinedCapability, ProcessEventStream, WrapperCapability
from pydantic_ai.durable_exec import BaseDurabilityCapability
from pydantic_ai.messages import DeferredToolRequestsEvent
from pydantic_ai.models import ModelRequestParameters

from agenthub.frameworks._shared import parts
from agenthub.frameworks._shared.output import Output
from agenthub.frameworks._shared.parts import Part
from agenthub.frameworks.pydantic_ai._responses import PartEvent, ResponseWriter, converted, new_converter, shown_blocks


class Showing:
    def __init__(self, output: Output) -> None:
        self.output = output
        self.held: dict[str, Any] | None = None
        """Describes the last response, if its step has left the emitting to `showing`."""
        self._holds = False
        self._converter = new_converter()
        self._open: dict[str, Part] = {}
        """By call id: the inputs of the calls without a result."""
        self._external: set[str] = set()
        """The open calls that are not emitted yet, because it is unknown who will run them."""

    def note_processors(self, capabilities: Sequence[AbstractCapability[Any]], reader: object) -> None:
        """`reader` is the capability that calls `showing`. It gets the events from those after it."""
        places = [index for index, each in enumerate(capabilities) if may_change_events(each)]
        own = next((index for index, each in enumerate(capabilities) if each is reader), len(capabilities))
        self._holds = any(each > own for each in places)

    def writer(self, parameters: ModelRequestParameters) -> ResponseWriter | None:
        """For a request inside a model's step."""
        if self._holds:
            self.held = {"shown": shown_blocks(parameters), "name": self.output.job.step_key[:8]}
            return None
        return ResponseWriter(self.output, shown_blocks(parameters))

    async def showing(
        self, ctx: RunContext[Any], stream: AsyncIterable[AgentStreamEvent]
    ) -> AsyncIterator[AgentStreamEvent]:
        """Passes on the events of one node."""
        writer = None
        async for event in stream:
            if isinstance(event, PartEvent) and self.held:
                writer = writer or ResponseWriter(self.output, self.held["shown"], self.held["name"])
                await writer.write(event)
            elif self.output.has_parts:
                await self._show_tool_event(ctx, event)
            yield event
        if writer and self.held:
            await writer.end(self.held.get("finish"))

    async def mark_question(self, call: ToolCallPart, key: str) -> None:
        """A person must see the call that they approve, unless the program's processor has removed it."""
        if self.output.has_parts and call.tool_call_id not in self._open and not self._holds:
            await self._show(parts.tool_input(call.tool_call_id, call.tool_name, call.args_as_dict()))
        if call.tool_call_id in self._open:
            await self.output.emit(parts.approval_mark(call.tool_call_id, key))

    async def end(self, result: AgentRunResult[Any]) -> AgentRunResult[Any]:
        if isinstance(result.output, DeferredToolRequests):
            inputs = (self._open.get(call.tool_call_id) for call in result.output.calls)
            await self.output.emit(*(each | {"inBrowser": True} for each in inputs if each))
        return result

    async def _show_tool_event(self, ctx: RunContext[Any], event: AgentStreamEvent) -> None:
        if isinstance(event, FunctionToolCallEvent) and is_external(ctx, event.part):
            self._external.add(event.part.tool_call_id)
        if isinstance(event, FunctionToolCallEvent | FunctionToolResultEvent | DeferredToolRequestsEvent):
            for part in await converted(self._converter, event):
                await self._show(part)

    async def _show(self, part: Part) -> None:
        call_id = part.get("toolCallId", "")
        if part["type"] == "tool-input-available":
            # An approved call is announced again.
            if self._open.setdefault(call_id, part) is part and call_id not in self._external:
                await self.output.emit(part)
            return
        opened = self._open.pop(call_id, None)
        if opened and call_id in self._external:
            await self.output.emit(opened)
        self._external.discard(call_id)
        # A run may begin with the results for the calls of an earlier task.
        if opened or not part["type"].startswith("tool-output"):
            await self.output.emit(part)


def is_external(ctx: RunContext[Any], call: ToolCallPart) -> bool:
    tool = ctx.tool_manager.get_tool_def(call.tool_name) if ctx.tool_manager else None
    return tool is not None and tool.kind == "external"


def may_change_events(capability: AbstractCapability[Any]) -> bool:
    kind = type(capability)
    if (
        isinstance(capability, WrapperCapability)
        and kind.wrap_run_event_stream is WrapperCapability.wrap_run_event_stream
    ):
        return may_change_events(capability.wrapped)
    if isinstance(capability, CombinedCapability):
        return any(map(may_change_events, capability.capabilities))
    if isinstance(capability, ProcessEventStream) and inspect.iscoroutinefunction(capability.handler):
        return False
    return capability.has_wrap_run_event_stream and not isinstance(capability, BaseDurabilityCapability)
