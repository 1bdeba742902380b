"""Records the end of a request by its `request_timeout`."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import anyio
from pydantic_ai.durable_exec import ModelRequestParams
from pydantic_ai.exceptions import ModelRequestTimeout
from pydantic_ai.models import Model

Body = Callable[[], Awaitable[object]]


def timeout_of(params: ModelRequestParams) -> ModelRequestTimeout | None:
    """The error for the setting `request_timeout`, if the request has that setting."""
    model = params.run_context.model
    settings = {**(isinstance(model, Model) and model.settings or {}), **(params.model_settings or {})}
    seconds = settings.get("request_timeout")
    return ModelRequestTimeout(model.model_name, seconds) if isinstance(seconds, int | float) else None


async def step_with_recorded_timeout(
    step: Callable[[Body], Awaitable[object]], body: Body, params: ModelRequestParams
) -> Any:
    """Pydantic AI enforces `request_timeout` by cancelling the step, and a cancelled step runs again.

    If the agent has meanwhile used another model, later steps would no longer fit. So the step fails with the timeout.
    """
    if not (timeout := timeout_of(params)):
        return await step(body)
    deadline, recording = anyio.current_effective_deadline(), anyio.CancelScope()

    async def timed_body() -> object:
        try:
            return await body()
        except asyncio.CancelledError:
            run_seconds = params.run_context.remaining_time()
            if anyio.current_time() < deadline or (run_seconds is not None and run_seconds <= 0):
                raise
            recording.shield = True
            raise timeout from None

    with recording:
        payload = await step(timed_body)
    return payload
