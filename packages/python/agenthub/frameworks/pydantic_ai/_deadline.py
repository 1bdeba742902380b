"""Applies the `timeout` of an agent run only to new work, and repeats a timeout that has fired."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from pydantic_ai import RunContext

from agenthub.frameworks._shared.agent_run import AgentRun, Kind
from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks._shared.changes import is_catching_up
from agenthub.frameworks._shared.refusals import run_of
from agenthub.frameworks._shared.steps import FrameworkStep, next_step_id, recorded_note

# Lets the last replayed result reach the history. No step can start meanwhile.
EXPIRY_DELAY_S = 0.05


@dataclass
class Clock:
    """Shows the time of the last replayed step, so Pydantic AI's own timer gives a replay the whole timeout."""

    replayed: float | None

    def __call__(self) -> datetime:
        return datetime.fromtimestamp(self.replayed or time.time(), UTC)


# Pydantic AI asks for the clock before the run exists.
starting_clock: ContextVar[Clock] = ContextVar("agenthub.pydantic_ai.starting_clock")


class TimedRun(AgentRun):
    """Inside `until_deadline`, it counts its steps, and the record of a timeout has those numbers."""

    _deadline: float | None = None

    @asynccontextmanager
    async def until_deadline(self, ctx: RunContext[Any], clock: Clock, name: str, key: str) -> AsyncIterator[None]:
        # Pydantic AI has no public way to end a run with `RunTimedOut`.
        self._cancellation, self._clock = vars(ctx)["_cancellation"], clock
        self._deadline = ctx.deadline.timestamp() if ctx.deadline else None
        self._timers: list[asyncio.TimerHandle] = []
        self._progress, self._has_times, self._has_resumed = {"begun": 0, "ended": 0}, False, False
        self._fired_at = recorded_note(self.job, name, key)
        self._repeat_timeout()
        try:
            yield
        finally:
            for timer in self._timers:
                timer.cancel()
            # A journal may have a timeout without a step, and a new step before the last wait would hold the task.
            is_new = self._cancellation.timed_out and (self._has_resumed or not is_catching_up(self.job))
            if self._fired_at or (is_new and not self.began_in_version_1):
                # The record may precede the outcome of the tool that has waited, which is no change of the handler.
                run_of(self.job).journal.progress.calls.add(next_step_id(self.job, name, key))
                # Pydantic AI cancels the running steps only afterwards.
                note = self._progress.copy()
                await FrameworkStep(self.job, name, dict, key, False, False, None, new_note=note.copy).call()
                self._cancellation.expire()

    async def check_deadline(self) -> None:
        """Precedes new work."""
        if self._deadline and (self._fired_at or self._cancellation.timed_out or time.time() >= self._deadline):
            self._cancellation.expire()
            await asyncio.Future()
        if self._deadline and self._clock.replayed:
            self._clock.replayed = None
            self._expire_in(self._deadline - time.time())

    async def _call(self, kind: Kind, step: FrameworkStep) -> Any:
        run, function, note = run_of(self.job), step.function, step.new_note
        if not self._deadline or run.scope().id != self._scope.id:
            return await super()._call(kind, step)

        async def checked() -> object:
            self._has_resumed |= run.journal.progress.suspension_of(run.scope().id) is not None
            await self.check_deadline()
            return await resolved(function())

        step.function, step.new_note = checked, lambda: note() | {"time": time.time()}
        is_new = next_step_id(self.job, step.name, step.key) not in run.journal.progress.calls
        may_lack_record = is_new and not self._has_times and is_catching_up(self.job)
        if may_lack_record or self._cancellation.timed_out or self._progress["begun"] == self._fired_at.get("begun"):
            await self.check_deadline()
        self._progress["begun"] += 1
        self._repeat_timeout()
        try:
            value = await super()._call(kind, step)
        except Exception:
            self._note_end(step)
            raise
        self._note_end(step)
        return value

    def _note_end(self, step: FrameworkStep) -> None:
        self._progress["ended"] += 1
        self._has_times |= "time" in step.note
        self._clock.replayed = self._clock.replayed and step.note.get("time", self._clock.replayed)
        self._repeat_timeout()

    def _repeat_timeout(self) -> None:
        if self._fired_at and all(count >= self._fired_at[each] for each, count in self._progress.items()):
            self._expire_in(EXPIRY_DELAY_S)

    def _expire_in(self, seconds: float) -> None:
        self._timers.append(asyncio.get_running_loop().call_later(seconds, self._cancellation.expire))
