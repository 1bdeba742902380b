"""Runs the same coroutines on an event loop and in a thread, so that the logic of steps exists only once."""

import asyncio
import concurrent.futures
import contextvars
import functools
import inspect
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol, TypeVar

from agenthub._base.errors import StepMisuse
from agenthub._base.exits import contained, uncontained
from agenthub._base.futures import HubFuture, running_future
from agenthub._base.logs import log
from agenthub._base.threads import Threads
from agenthub._steps import time_limits
from agenthub._workers.emitting import Emitter, emit_all, emit_all_async, is_async, is_async_stream
from agenthub._workers.steps.branches import ignore_exception

T = TypeVar("T")

# Called in the task or the thread in which the function of a step runs.
Adopt = Callable[[], None]
Start = Callable[[], Coroutine[Any, Any, T]]
TimeOut = Callable[[], Exception | None]


class Runner(Protocol):
    """How the caller of a step waits."""

    cancellation: type[BaseException]
    """The exception that ends the caller quietly."""

    def wait(self, future: HubFuture[T]) -> Awaitable[T]: ...

    async def call_blocking(self, function: Callable[[], T]) -> T: ...

    async def sleep(self, seconds: float, aborted: threading.Event) -> None: ...

    async def limit(self, start: Start[T], seconds: float, time_out: TimeOut) -> T:
        """Runs a coroutine beside the caller. If that takes too long, cancels it if possible, and raises `time_out()`.

        If that gives None, the time begins again.
        """

    async def run_body(self, name: str, function: Callable[[], object], output: Emitter, adopt: Adopt) -> object:
        """Calls the function of a step, and emits the chunks that it returns or yields."""


class ThreadRunner:
    """Blocks instead of suspending, so `run_in_thread` needs no event loop."""

    cancellation: type[BaseException] = concurrent.futures.CancelledError

    def __init__(self, threads: Threads) -> None:
        self._threads = threads

    async def wait(self, future: HubFuture[T]) -> T:
        return future.result()

    async def sleep(self, seconds: float, aborted: threading.Event) -> None:
        aborted.wait(seconds)

    async def limit(self, start: Start[T], seconds: float, time_out: TimeOut) -> T:
        future = call_in_thread(self._threads, lambda: run_in_thread(start()))
        while concurrent.futures.wait([future], seconds).not_done:
            if timeout := time_out():
                raise timeout
            seconds = max(seconds, time_limits.GATE_CHECK_INTERVAL_S)
        return future.result()

    async def call_blocking(self, function: Callable[[], T]) -> T:
        return function()

    async def run_body(self, name: str, function: Callable[[], object], output: Emitter, adopt: Adopt) -> object:
        adopt()
        returned = function()
        if inspect.isgenerator(returned):
            return emit_all(returned, output)
        if inspect.iscoroutine(returned):
            returned.close()
        elif not is_async_stream(returned):
            return returned
        raise StepMisuse(f"the function of the step {name!r} is async: call `step` in an async handler, and await it")


def run_in_thread(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that awaits only a `ThreadRunner`."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        value: T = stop.value
        return value
    raise AssertionError("a coroutine has suspended in a thread")


class LoopRunner:
    """Never blocks the event loop. Its threads are not those of the loop, whose number is limited."""

    cancellation: type[BaseException] = asyncio.CancelledError

    def __init__(self, threads: Threads) -> None:
        self._threads = threads

    def wait(self, future: HubFuture[T]) -> Awaitable[T]:
        return future

    async def call_blocking(self, function: Callable[[], T]) -> T:
        return await call_in_thread(self._threads, function)

    async def sleep(self, seconds: float, aborted: threading.Event) -> None:
        await asyncio.sleep(seconds)

    async def limit(self, start: Start[T], seconds: float, time_out: TimeOut) -> T:
        loop = asyncio.get_running_loop()
        task = loop.create_task(contained(start))
        ignore_exception(task)
        # Not `asyncio.wait`, whose timer would count as the program's.
        woken, cancellation, timeout = asyncio.Event(), None, None
        task.add_done_callback(lambda _: woken.set())
        timer = loop.call_later(seconds, woken.set)
        while not task.done() and not timeout:
            try:
                await woken.wait()
                if not task.done() and not (timeout := time_out()):
                    woken.clear()
                    timer = loop.call_later(max(seconds, time_limits.GATE_CHECK_INTERVAL_S), woken.set)
            except asyncio.CancelledError as error:
                # As without a timeout, the function gets the cancellation, and may clean up.
                if not cancellation:
                    task.cancel(*error.args[:1])
                cancellation = error
        timer.cancel()
        if timeout:
            task.cancel()
            if not cancellation:
                await asyncio.wait([task], timeout=time_limits.STOP_DELAY_S)
            raise cancellation or timeout
        if cancellation and (task.cancelled() or not task.cancelling()):
            raise cancellation
        return uncontained(task)

    async def run_body(self, name: str, function: Callable[[], object], output: Emitter, adopt: Adopt) -> object:
        adopt()
        if is_lambda(function):
            returned = call_lambda(name, function)
        elif is_async(function):
            returned = function()
        else:
            returned = await self._call_adopted(function, adopt)
            if inspect.isawaitable(returned):
                adopt()
        if inspect.isawaitable(returned):
            returned = await returned
        if inspect.isgenerator(returned):
            return await self._call_adopted(functools.partial(emit_all, returned, output), adopt)
        if is_async_stream(returned):
            await emit_all_async(returned, output)
            return None
        return returned

    async def _call_adopted(self, function: Callable[[], T], adopt: Adopt) -> T:
        def call() -> T:
            adopt()
            return function()

        return await self.call_blocking(call)


async def wait_despite_cancellation(runner: Runner, future: HubFuture[Any]) -> asyncio.CancelledError | None:
    """Returns the cancellation that has arrived before the future was done, if any."""
    cancellation = None
    while not future.done():
        try:
            await runner.wait(future)
        except asyncio.CancelledError as error:
            cancellation = error
    return cancellation


def call_in_thread(threads: Threads, function: Callable[[], T]) -> HubFuture[T]:
    future: HubFuture[T] = running_future()
    context = contextvars.copy_context()

    def call() -> None:
        try:
            future.set_result(context.run(function))
        except BaseException as error:  # noqa: BLE001 - also `sys.exit()`; the future raises it.
            future.set_exception(error)

    threads.run(call)
    return future


def is_lambda(function: object) -> bool:
    return getattr(function, "__name__", "") == "<lambda>"


def call_lambda(name: str, function: Callable[[], object]) -> object:
    """A lambda usually only creates something to await, which may need the loop. So it is called on the loop."""
    started = time.monotonic()
    returned = function()
    if (seconds := time.monotonic() - started) > time_limits.BLOCKING_LAMBDA_S:
        log.warning(
            "the lambda of the step %s has blocked the event loop for %.1f s: pass a `def` function or a "
            "`functools.partial`, which runs in a thread",
            repr(name),
            seconds,
        )
    return returned
