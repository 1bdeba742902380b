"""Emits the text of a model inside its step, whether or not the agent was asked to stream."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, cast

from pydantic_ai import ModelMessage, ModelResponse, ModelSettings, RunContext
from pydantic_ai.messages import ModelResponseStreamEvent, PartDeltaEvent, PartStartEvent, TextPart, TextPartDelta
from pydantic_ai.models import Model, ModelRequestParameters, StreamedResponse
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.wrapper import WrapperModel

from agenthub._workers.current import current_job

# In these modes, the text of a response is the JSON of a structured output.
JSON_MODES = "native", "prompted"


class EmittingModel(WrapperModel):
    """Streams every request, if the wrapped model can. Otherwise it emits the text of the finished response."""

    async def request(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
    ) -> ModelResponse:
        if can_stream(self.wrapped):
            async with self.request_stream(messages, model_settings, model_request_parameters) as stream:
                async for _ in stream:
                    pass
            return stream.get()
        response = await self.wrapped.request(messages, model_settings, model_request_parameters)
        if self.wrapped.prepare_request(model_settings, model_request_parameters)[1].output_mode not in JSON_MODES:
            await emit("".join(part.content for part in response.parts if isinstance(part, TextPart)))
        return response

    @asynccontextmanager
    async def request_stream(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
        run_context: RunContext[Any] | None = None,
    ) -> AsyncGenerator[StreamedResponse]:
        async with super().request_stream(messages, model_settings, model_request_parameters, run_context) as stream:
            is_json = stream.model_request_parameters.output_mode in JSON_MODES
            yield stream if is_json else cast(StreamedResponse, EmittingStream(stream))


class EmittingStream:
    """A proxy of a `StreamedResponse`. A subclass would build a second response from the same events."""

    def __init__(self, stream: StreamedResponse) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    async def __aiter__(self) -> AsyncIterator[ModelResponseStreamEvent]:
        async for event in self._stream:
            match event:
                case PartStartEvent(part=TextPart(content=text)):
                    await emit(text)
                case PartDeltaEvent(delta=TextPartDelta(content_delta=text)):
                    await emit(text)
            yield event


async def emit(text: str) -> None:
    if text:
        await current_job().emit(text)


def can_stream(model: Model) -> bool:
    """Whether a stream gives the same response as a request.

    A stream bypasses a subclass that overrides only `request`. In a stream, a `FallbackModel` does not judge the
    response, and does not fall back after the first event.
    """
    defining = next(kind for kind in type(model).__mro__ if {"request", "request_stream"} & vars(kind).keys())
    if "request_stream" not in vars(defining) or isinstance(model, FallbackModel):
        return False
    if isinstance(model, WrapperModel):
        return can_stream(model.wrapped)
    return not isinstance(model, FunctionModel) or model.stream_function is not None
