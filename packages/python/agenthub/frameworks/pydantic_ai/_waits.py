"""The clock, the pauses and the external events of a run, which must not begin anew in each run of the handler."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime, timedelta

from pydantic import JsonValue
from pydantic_ai.durable_exec import ExternalEventError, ExternalEventWaiter

from agenthub._tasks.step_errors import AnswerTimeout
from agenthub._workers.current import current_job
from agenthub._workers.steps.scope import current_scope
from agenthub.frameworks.pydantic_ai._errors import step_with_original_errors
from agenthub.frameworks.pydantic_ai._names import names_of

# A shorter pause keeps its worker, because every suspension makes the handler pass all its steps again.
MIN_SUSPENSION_S = 60


async def start_time(agent: str) -> datetime:
    """When the run has first started. Pydantic AI asks for that only if the run has a timeout."""
    seconds = await current_job().step(names_of(agent).counted("start-time"), lambda: time.time())
    return datetime.fromtimestamp(seconds, UTC)


async def sleep(agent: str, seconds: float) -> None:
    """A pause before a retry, or between the polls of a background response."""
    if seconds >= MIN_SUSPENSION_S and current_scope.get() is None:
        await current_job().sleep(seconds)
    elif seconds > 0:
        await current_job().step(names_of(agent).counted("pause"), lambda: asyncio.sleep(seconds), timeout_s=math.inf)


class InputWaiter(ExternalEventWaiter):
    """Waits with `Job.receive`. The resume token is the name of the input."""

    def __init__(self, agent: str) -> None:
        self._agent = agent

    async def wait(
        self, name: str, *, ask: Callable[[str], Awaitable[JsonValue]], timeout: timedelta | None
    ) -> JsonValue:
        job = current_job()

        async def hand_over_token() -> object:
            return {"token": job.step_key, "answer": await ask(job.step_key)}

        asked = await step_with_original_errors(names_of(self._agent).counted(f"ask:{name}"), "", hand_over_token)
        answer: JsonValue = asked["answer"]
        if answer is None:
            try:
                answer = await job.receive(asked["token"], timeout_s=timeout)
            except AnswerTimeout as error:
                raise ExternalEventError(f"No answer has arrived within {timeout}.") from error
        return answer
