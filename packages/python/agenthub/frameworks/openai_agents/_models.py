"""The models that the SDK's runner gets."""

import asyncio
import dataclasses
from collections.abc import AsyncGenerator
from typing import Any

from agents import Model, ModelResponse, ModelSettings
from agents.models.fake_id import FAKE_RESPONSES_ID
from openai.types.responses import Response, ResponseStreamEvent

from agenthub.frameworks.openai_agents._events import derived_events, event_of, stored_events
from agenthub.frameworks.openai_agents._internals import RESPONSE_DETAILS, TURN_DETAILS, with_details
from agenthub.frameworks.openai_agents._model_call import ModelCall, usage_of
from agenthub.frameworks.openai_agents._proxies import Proxy
from agenthub.frameworks.openai_agents._recording import Recording
from agenthub.frameworks.openai_agents._usage import USAGE

POSITIONAL = "system_instructions", "input", "model_settings", "tools", "output_schema", "handoffs", "tracing"
# How long a replay waits for the program to cancel a stream again. The cause may not recur, such as a stop button.
CANCELLATION_WAIT_S = 2


def recorded_model(recording: Recording, model: Any, name: str | None = None) -> Any:
    """A name stays, because the SDK derives default settings from it. `recorded_provider` resolves the name."""
    model = model.wrapped if isinstance(model, RecordedModel) else model
    if not isinstance(model, Model):
        return model
    name = own if isinstance(own := getattr(model, "model", None), str) else name or type(model).__name__
    return RecordedModel(model, _recording=recording, _name=name)


def recorded_provider(recording: Recording) -> Any:
    provider = recording.config.model_provider
    return Proxy(provider, get_model=lambda name: recorded_model(recording, provider.get_model(name), name))


def runner_settings(recording: Recording, settings: ModelSettings | None) -> ModelSettings | None:
    """The timeout applies inside the step, so that its error is recorded."""
    if settings and settings.timeout:
        settings = dataclasses.replace(settings, timeout=None)
    if settings and settings.retry and settings.retry.max_retries and recording.run.began_in_version_1:
        # Replay version 1 has no retries of the runner, which would give later steps other keys.
        settings = dataclasses.replace(settings, retry=None)
    return settings


class RecordedModel(Proxy):
    _recording: Recording
    _name: str

    async def get_response(self, *args: Any, **kwargs: Any) -> ModelResponse:
        request = dict(zip(POSITIONAL, args)) | kwargs
        stored, extras = await ModelCall(self._recording, self.wrapped, self._name, request).step()
        response = Response.construct(**stored)
        usage = USAGE.validate_python(extras["usage"]) if "usage" in extras else usage_of(response)
        details = {name: extras.get(name) for name in (*RESPONSE_DETAILS, *TURN_DETAILS)}
        return ModelResponse(
            response.output, usage, None if response.id == FAKE_RESPONSES_ID else response.id, **details
        )

    async def stream_response(self, *args: Any, **kwargs: Any) -> AsyncGenerator[ResponseStreamEvent]:
        recording, last = self._recording, None
        live: asyncio.Queue[ResponseStreamEvent | None] = asyncio.Queue()
        call = ModelCall(recording, self.wrapped, self._name, dict(zip(POSITIONAL, args)) | kwargs, live.put_nowait)
        step = asyncio.create_task(call.step())
        step.add_done_callback(lambda _: live.put_nowait(None))
        try:
            while event := await live.get():
                yield (last := event)
        finally:
            # A program that cancels the run has acted on the events so far, so a later run needs them.
            if not (recording.is_stream_cancelled and (call.stop() or last)):
                step.cancel()
            await asyncio.shield(asyncio.gather(step, return_exceptions=True))
        if not last and (begun := getattr(step.exception(), "first_stream_event", None)):
            yield next(stored_events([begun]))
        response, extras = step.result()
        for event in () if last else stored_events(derived_events(response)):
            yield (last := event)
        if extras.get("is_cancelled"):
            await asyncio.sleep(CANCELLATION_WAIT_S)
            recording.cancel_stream()
            raise asyncio.CancelledError
        # The SDK acts on the last event, so that event follows the end of the step.
        number = (getattr(last, "sequence_number", None) or 0) + 1
        yield with_details(
            event_of({"type": "response.completed", "response": response, "sequence_number": number}), extras
        )
