"""Watches the stream of a model inside its step, and emits its text even if the agent was not asked to stream."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any, cast

from pydantic_ai import ModelMessage, ModelResponse, ModelSettings, RunContext
from pydantic_ai.exceptions import ModelConnectionError, UnexpectedModelBehavior
from pydantic_ai.messages import ModelResponseStreamEvent, PartDeltaEvent, TextPartDelta
from pydantic_ai.models import Model, ModelRequestParameters, StreamedResponse
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.wrapper import WrapperModel

from agenthub.frameworks._shared.output import StreamOption
from agenthub.frameworks._shared.private_names import imported_class
from agenthub.frameworks._shared.stalls import note_chunk, note_stream_end
from agenthub.frameworks._shared.stream_ends import are_done, watch_next_streams
from agenthub.frameworks.pydantic_ai._events import streamed_events
from agenthub.frameworks.pydantic_ai._responses import ResponseWriter
from agenthub.frameworks.pydantic_ai._showing import Showing
from agenthub.frameworks.pydantic_ai._side_requests import in_side_request

# Modules of `pydantic_ai.models` with their classes. Pydantic AI accepts such a stream that ends before its finish reason.
STREAMS_WITH_FINISH_REASON = {
    "anthropic": "AnthropicStreamedResponse",
    "bedrock": "BedrockStreamedResponse",
    "cohere": "CohereStreamedResponse",
    "groq": "GroqStreamedResponse",
    "huggingface": "HuggingFaceStreamedResponse",
    "xai": "XaiStreamedResponse",
}
# The last event of Gemini's Interactions API. The error for its absence has no class of its own, but names the event.
INTERACTION_END = "`interaction.completed`"
REQUIRES_FINISH_REASON = "openai_chat_streaming_requires_finish_reason"
CUT = (
    "the stream has ended before its last event: if the server never sends a finish reason, "
    f"give the model `profile={{{REQUIRES_FINISH_REASON!r}: False}}`"
)


class WatchedModel(WrapperModel):
    """Streams a plain request if the option `stream` says so, and the model can. Otherwise emits the whole response."""

    def __init__(self, wrapped: Model, showing: Showing, stream: StreamOption) -> None:
        super().__init__(wrapped)
        self._forces_stream = showing.output.forces_stream(stream)
        self._showing = showing if showing.output.has_text and not in_side_request.get() else None

    async def request(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
    ) -> ModelResponse:
        if not self._showing:
            return await self.wrapped.request(messages, model_settings, model_request_parameters)
        if self._forces_stream and can_stream(self.wrapped):
            async with self.request_stream(messages, model_settings, model_request_parameters) as stream:
                async for _ in stream:
                    pass
            return cast(WatchedStream, stream).as_plain_response()
        response = await self.wrapped.request(messages, model_settings, model_request_parameters)
        if writer := self._showing.writer(self.wrapped.prepare_request(model_settings, model_request_parameters)[1]):
            await writer.write_whole(response)
        return response

    @asynccontextmanager
    async def request_stream(
        self,
        messages: list[ModelMessage],
        model_settings: ModelSettings | None,
        model_request_parameters: ModelRequestParameters,
        run_context: RunContext[Any] | None = None,
    ) -> AsyncGenerator[StreamedResponse]:
        ends = watch_next_streams()
        async with super().request_stream(messages, model_settings, model_request_parameters, run_context) as stream:
            writer = self._showing.writer(stream.model_request_parameters) if self._showing else None
            watched = WatchedStream(stream, writer)
            try:
                yield cast(StreamedResponse, watched)
            except UnexpectedModelBehavior as error:
                if INTERACTION_END in error.message:
                    raise ModelConnectionError(self.model_name, error.message, phase="read") from None
                raise
            try:
                profile: Any = self.profile
            except NotImplementedError:  # Of a FallbackModel. The stream has that of the model that has answered.
                profile = getattr(stream, "_model_profile", {})
            settings = {**profile, **(self.settings or {}), **(model_settings or {})}
            if not are_done(ends) and settings.get(REQUIRES_FINISH_REASON) is not False and watched.is_cut():
                raise ModelConnectionError(self.model_name, CUT, phase="read")
            if writer:
                await writer.end(stream.get().finish_reason)


class WatchedStream:
    """A proxy of a `StreamedResponse`. A subclass would build a second response from the same events."""

    def __init__(self, stream: StreamedResponse, writer: ResponseWriter | None) -> None:
        self._stream = stream
        self._writer = writer
        self._first_tokens: int | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    async def __aiter__(self) -> AsyncIterator[ModelResponseStreamEvent]:
        events = streamed_events.get()
        note_chunk()
        async for event in self._stream:
            # A slow reader is no silence of the model.
            note_stream_end()
            if self._first_tokens is None:
                self._first_tokens = self._stream.usage.total_tokens
            if events is not None:
                events.append(event)
            if self._writer:
                await self._writer.write(event)
            yield event
            note_chunk(is_text=isinstance(event, PartDeltaEvent) and isinstance(event.delta, TextPartDelta))
        note_stream_end()

    def is_cut(self) -> bool:
        """Whether the stream has ended without an error, but before its last event. A proxy may end it in that way."""
        stream, response = self._stream, self._stream.get()
        if response.state in ("suspended", "interrupted") or "finish_reason" in (response.provider_details or {}):
            return False
        if self._has_class("openai", "OpenAIStreamedResponse"):
            # Some compatible servers send no finish reason. Their usage also marks the end, unless every chunk has one.
            ends_with_usage = response.usage.output_tokens and not self._first_tokens
            return not (ends_with_usage or response.finish_reason == "content_filter")
        return response.finish_reason is None and (
            stream.state == "incomplete" or any(self._has_class(*each) for each in STREAMS_WITH_FINISH_REASON.items())
        )

    def as_plain_response(self) -> ModelResponse:
        """A plain response lacks the text before a block of Gemini, or before a refusal of OpenAI."""
        response = self._stream.get()
        if response.finish_reason != "content_filter":
            return response
        details = response.provider_details or {}
        is_refusal = "refusal" in details and "finish_reason" not in details
        withholds = is_refusal or self._has_class("google", "GeminiStreamedResponse")
        return replace(response, parts=[]) if withholds else response

    def _has_class(self, module: str, name: str) -> bool:
        return isinstance(self._stream, imported_class("pydantic-ai-slim", f"pydantic_ai.models.{module}", name))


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
