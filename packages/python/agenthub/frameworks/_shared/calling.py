"""Lets one coroutine serve both event loops and threads, as `Job.step` does."""

import inspect
from collections.abc import Callable, Coroutine
from typing import Any

from agenthub._base.event_loops import running_loop
from agenthub._workers.steps.runners import run_in_thread

Function = Callable[[], object]


def dispatch(coroutine: Coroutine[Any, Any, object]) -> Any:
    """On an event loop, returns the coroutine. In a thread, returns its value."""
    return coroutine if running_loop() else run_in_thread(coroutine)


async def resolved(value: object) -> Any:
    return await value if inspect.isawaitable(value) else value
