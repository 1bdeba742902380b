"""Ends the call of a model whose stream has begun, and then stays silent."""

import asyncio
import concurrent.futures
import math
import time
from contextvars import ContextVar
from typing import Any

from agenthub._base.event_loops import running_loop
from agenthub._workers.current import current_job
from agenthub._workers.steps.branches import current_branch
from agenthub._workers.steps.runners import call_in_thread
from agenthub.frameworks._shared.calling import Function, dispatch, resolved
from agenthub.frameworks._shared.refusals import run_of

# Outside its text, a silent model may be thinking. The default becomes ten minutes, as for a plain request to OpenAI.
THINKING_FACTOR = 5
MAX_DOUBLINGS = 3


class StreamStalled(TimeoutError):
    """The stream of a model has been silent for longer than `stall_timeout_s` allows. That counts as an outage."""


class Silence:
    """A chunk only notes its time, because a new timer for each token would be slow."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self.since: float | None = None
        self.is_in_text = False
        self.error: StreamStalled | None = None

    def check(self) -> float:
        """Sets `error`, or returns the seconds until the next check."""
        limit = self._seconds * (1 if self.is_in_text else THINKING_FACTOR)
        since = self.since
        remaining = limit if since is None else since + limit - time.monotonic()
        if remaining <= 0:
            self.error = StreamStalled(
                f"the model's stream has been silent for {limit:g} s: if the model thinks that long, raise "
                "`stall_timeout_s`"
            )
        return min(remaining, self._seconds)


current_silence: ContextVar[Silence | None] = ContextVar("agenthub.current_silence", default=None)


def note_chunk(is_text: bool = False) -> None:
    """Called for each event of a stream, with `is_text` for a piece of the answer. Raises in an abandoned thread."""
    if silence := current_silence.get():
        if silence.error:
            raise StreamStalled(*silence.error.args)
        silence.since, silence.is_in_text = time.monotonic(), is_text


def note_stream_end() -> None:
    """Stops the timer until the next chunk."""
    if silence := current_silence.get():
        silence.since = None


def watched(function: Function, seconds: float | None) -> Any:
    """The value of the function, or a coroutine for it. Raises StreamStalled if `note_chunk` is overdue."""
    if seconds is None or seconds == math.inf:
        return resolved(function()) if running_loop() else function()
    run = run_of(current_job())
    # Otherwise a model that always needs longer would be paid for again and again.
    if tries := run.journal.tries.get(run.scope().id):
        seconds *= 2 ** min(tries.ever, MAX_DOUBLINGS)
    return (watch_on_loop if running_loop() else watch_in_thread)(function, Silence(seconds))


async def watch_on_loop(function: Function, silence: Silence) -> Any:
    loop, timeout = asyncio.get_running_loop(), asyncio.timeout(None)
    timer: asyncio.TimerHandle

    def check() -> None:
        nonlocal timer
        if (remaining := silence.check()) > 0:
            timer = loop.call_later(remaining, check)
        else:
            timeout.reschedule(0)

    timer, token = loop.call_later(silence.check(), check), current_silence.set(silence)
    try:
        async with timeout:
            value = await resolved(function())
    except Exception:
        if not silence.error:
            raise
    finally:
        timer.cancel()
        current_silence.reset(token)
    # Also if the function has caught the cancellation, and has returned half a response.
    if silence.error:
        raise silence.error
    return value


def watch_in_thread(function: Function, silence: Silence) -> Any:
    """A blocked read can't be interrupted, so the function gets a thread that can be abandoned."""
    run, caller = run_of(current_job()), current_branch()
    scope = run.scope()
    owner = scope.owner

    def call() -> object:
        current_silence.set(silence)
        if owner is caller:
            scope.owner = current_branch()
        return dispatch(resolved(function()))

    future = call_in_thread(run.threads, call)
    try:
        while concurrent.futures.wait([future], max(silence.check(), 0)).not_done:
            if silence.error:
                raise silence.error
    finally:
        if owner is caller:
            scope.owner = owner
    return future.result()
