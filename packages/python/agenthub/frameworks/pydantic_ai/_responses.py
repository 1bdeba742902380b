"""Emits one response of a model. Its tool calls follow later, because hooks may still change them."""

from typing import Any

from pydantic_ai import (
    AgentStreamEvent,
    ModelResponse,
    PartDeltaEvent,
    PartEndEvent,
    PartStartEvent,
    TextPart,
    TextPartDelta,
    ToolCallPart,
)
from pydantic_ai.models import ModelRequestParameters
from pydantic_ai.ui.vercel_ai import VercelAIEventStream

from agenthub.chat._output import fields_of
from agenthub.frameworks._shared import parts
from agenthub.frameworks._shared.output import Output
from agenthub.frameworks._shared.parts import Chunk, Part

PartEvent = PartStartEvent | PartDeltaEvent | PartEndEvent
Converter = VercelAIEventStream[Any, Any]

# In these modes, the text of a response is the JSON of a structured output.
JSON_MODES = "native", "prompted"


def shown_blocks(parameters: ModelRequestParameters) -> list[str]:
    """A structured output is for the program, and so is the reasoning that leads to it."""
    if parameters.output_mode in JSON_MODES:
        return []
    return ["text", "reasoning"] if parameters.allow_text_output else ["text"]


def new_converter() -> Converter:
    """Pydantic AI's own conversion, which also applies a tool's `ui_visibility`."""
    return VercelAIEventStream(sdk_version=6)


async def converted(converter: Converter, event: AgentStreamEvent) -> list[Part]:
    """Without the deltas of a tool's input, and without the texts of errors."""
    chunks = [fields_of(chunk) async for chunk in converter.handle_event(event)]
    shown = (each for each in chunks if each["type"] not in ("tool-input-start", "tool-input-delta"))
    return [each | {"errorText": parts.TOOL_FAILED} if "errorText" in each else each for each in shown]


class ResponseWriter:
    def __init__(self, output: Output, shown: list[str], name: str = "") -> None:
        self._output, self._shown, self._blocks = output, shown, output.blocks(name)
        self._converter = new_converter() if output.has_parts else None
        self._calls: set[int] = set()
        output.emit(parts.START_STEP)

    async def write(self, event: AgentStreamEvent) -> None:
        match event:
            case PartStartEvent(part=ToolCallPart()):
                self._calls.add(event.index)
            case PartStartEvent(part=TextPart(content=text)) | PartDeltaEvent(delta=TextPartDelta(content_delta=text)):
                await self._write_text(text)
        if self._converter and isinstance(event, PartEvent) and event.index not in self._calls:
            for part in await converted(self._converter, event):
                await self._output.emit(*self._chunks_for(part))

    async def write_whole(self, response: ModelResponse) -> None:
        if not self._converter:
            return await self._write_text(
                "".join(each.content for each in response.parts if isinstance(each, TextPart))
            )
        for index, part in enumerate(response.parts):
            await self.write(PartStartEvent(index=index, part=part))
            await self.write(PartEndEvent(index=index, part=part))
        return await self.end(response.finish_reason)

    async def end(self, reason: str | None) -> None:
        await self._output.emit(*self._blocks.close(), parts.finish(reason, has_calls=bool(self._calls)))

    async def _write_text(self, text: str) -> None:
        if text and "text" in self._shown:
            await self._output.emit(*self._blocks.text(text))

    def _chunks_for(self, part: Part) -> list[Chunk]:
        kind, _, phase = part["type"].partition("-")
        if kind not in ("text", "reasoning"):
            return [part]
        if phase == "end":
            return self._blocks.close(kind, part.get("providerMetadata"))
        if kind == "text" or kind not in self._shown:
            return []
        # A block without text may have a signature, which the provider wants back.
        return self._blocks.reasoning(part["delta"]) if phase == "delta" else self._blocks.open(kind)
