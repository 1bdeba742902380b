"""Records each call of a model as a step, and emits its text."""

import asyncio
import contextlib
import dataclasses
import inspect
from collections.abc import AsyncGenerator, Callable, Iterator
from typing import Any

from agents import Model, ModelBehaviorError, ModelProvider, ModelResponse, Usage
from agents.models.fake_id import FAKE_RESPONSES_ID
from openai.types import responses
from openai.types.responses import Response, ResponseStreamEvent

from agenthub._base.errors import StepMisuse
from agenthub.frameworks.openai_agents._recording import Proxy, Recording

POSITIONAL = "system_instructions", "input", "model_settings", "tools", "output_schema", "handoffs", "tracing"
USAGE_FIELDS = "input_tokens", "input_tokens_details", "output_tokens", "output_tokens_details", "total_tokens"
TERMINAL_EVENTS = "response.completed", "response.incomplete", "response.failed", "response.error", "error"


def recorded_model(model: Any, recording: Recording) -> Any:
    """A name stays, because the SDK derives default settings from it. `RecordedProvider` resolves the name."""
    model = model.target if isinstance(model, RecordedModel) else model
    return RecordedModel(model, recording) if isinstance(model, Model) else model


class RecordedProvider(Proxy, ModelProvider):
    def get_model(self, model_name: str | None) -> Any:
        return recorded_model(self.target.get_model(model_name), self.recording)


class RecordedModel(Proxy):
    async def get_response(self, *args: Any, **kwargs: Any) -> ModelResponse:
        response = await self._step(dict(zip(POSITIONAL, args)) | kwargs, lambda _: None)
        usage = Usage(requests=1, **{name: n for name in USAGE_FIELDS if (n := getattr(response.usage, name, None))})
        return ModelResponse(response.output, usage, None if response.id == FAKE_RESPONSES_ID else response.id)

    async def stream_response(self, *args: Any, **kwargs: Any) -> AsyncGenerator[ResponseStreamEvent]:
        live: asyncio.Queue[ResponseStreamEvent | None] = asyncio.Queue()
        step = asyncio.create_task(self._step(dict(zip(POSITIONAL, args)) | kwargs, live.put_nowait))
        step.add_done_callback(lambda _: live.put_nowait(None))
        last = None
        try:
            while event := await live.get():
                yield (last := event)
        finally:
            step.cancel()
            await asyncio.gather(step, return_exceptions=True)
        # The SDK acts on the last event, so that event follows the end of the step.
        events, first = list(events_of(step.result())), getattr(last, "sequence_number", None) or 0
        for number, event in enumerate(events[-1:] if last else events, first + 1):
            yield event.model_copy(update={"sequence_number": number})

    async def _step(self, request: dict[str, Any], on_event: Callable[[ResponseStreamEvent], None]) -> Response:
        recording, settings, schema = self.recording, request["model_settings"], request["output_schema"]
        if getattr(getattr(settings.reasoning, "experimental", None), "persistent", None) is not None:
            raise StepMisuse("persistent reasoning can't be recorded: remove it from the model's settings")
        # Without this setting, only OpenAI's own endpoint reports the tokens of a Chat Completions stream.
        request["model_settings"] = dataclasses.replace(settings, include_usage=settings.include_usage is not False)
        is_emitted = not (recording.outer or recording.is_guarded) and (not schema or schema.is_plain_text())

        async def call() -> dict[str, Any]:
            completed, items = None, []
            async with contextlib.aclosing(self._events(request)) as events:
                async for event in events:
                    if event.type not in TERMINAL_EVENTS:
                        on_event(event)
                    elif usage := getattr(getattr(event, "response", None), "usage", None):
                        recording.job.report_cost((usage.input_tokens or 0) + (usage.output_tokens or 0))
                    if event.type == "response.output_text.delta" and event.delta and is_emitted:
                        await recording.job.emit(event.delta)
                    elif event.type == "response.output_item.done":
                        items.append(event.item)
                    elif event.type == "response.completed":
                        completed = event.response.model_copy(update={"output": event.response.output or items})
            if completed is None:
                raise ModelBehaviorError("the model's stream has ended without a completed response")
            # The omitted fields only repeat the request.
            return completed.to_dict(mode="json", warnings=False) | {"instructions": None, "tools": []}

        # Like the OpenAI client, this does not validate, because compatible providers omit fields.
        return Response.construct(**await recording.step("model", call))

    async def _events(self, request: dict[str, Any]) -> AsyncGenerator[ResponseStreamEvent]:
        """Streams also for `Runner.run`, unless the model does not implement that."""
        try:
            stream = self.target.stream_response(**request)
            async with contextlib.AsyncExitStack() as stack:
                if inspect.isasyncgen(stream):
                    stack.push_async_callback(stream.aclose)
                async for event in await stream if inspect.isawaitable(stream) else stream:
                    yield event
        except NotImplementedError:
            whole: ModelResponse = await self.target.get_response(**request)
            usage = responses.ResponseUsage.construct(**{name: getattr(whole.usage, name) for name in USAGE_FIELDS})
            response = Response.construct(id=whole.response_id or FAKE_RESPONSES_ID)
            for event in events_of(response.model_copy(update={"output": whole.output, "usage": usage})):
                yield event


def events_of(response: Response) -> Iterator[ResponseStreamEvent]:
    """The stream of a finished response, with each text in one delta."""

    def event(kind: Any, name: str, **fields: object) -> Any:
        return kind.construct(type=f"response.{name}", sequence_number=0).model_copy(update=fields)

    yield event(responses.ResponseCreatedEvent, "created", response=response.model_copy(update={"output": []}))
    for index, item in enumerate(response.output):
        empty = item.model_copy(update={"content": []}) if item.type == "message" else item
        yield event(responses.ResponseOutputItemAddedEvent, "output_item.added", item=empty, output_index=index)
        for position, part in enumerate(item.content if item.type == "message" else ()):
            if part.type == "output_text":
                place = {"item_id": item.id, "output_index": index, "content_index": position}
                yield event(
                    responses.ResponseTextDeltaEvent, "output_text.delta", delta=part.text, logprobs=[], **place
                )
        yield event(responses.ResponseOutputItemDoneEvent, "output_item.done", item=item, output_index=index)
    yield event(responses.ResponseCompletedEvent, "completed", response=response)


def without_retries(settings: Any) -> Any:
    """The broker retries instead. A retry by the SDK would repeat emitted text, and shift the keys of later steps."""
    has_retries = settings and settings.retry and settings.retry.max_retries
    return dataclasses.replace(settings, retry=None) if has_retries else settings
