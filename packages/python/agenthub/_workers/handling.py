"""Checks a handler, and wraps it for the thread or the event loop that runs it."""

import asyncio
import inspect
import json
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from typing import Any

from agenthub._base.abort import Aborted
from agenthub._base.errors import PermanentError, RetryLater
from agenthub._base.event_loops import call_on_loop, running_loop
from agenthub._base.exits import contained, uncontained
from agenthub._base.logs import log
from agenthub._payloads.schemas import (
    Schema,
    dump_output,
    is_json,
    is_model,
    json_types_of,
    model_of,
    parse_input,
    readings_of,
)
from agenthub._payloads.unset import listed_in
from agenthub._steps.handler_options import NO_OPTIONS, HandlerOptions
from agenthub._steps.warnings import ACCEPT_STORED
from agenthub._tasks.contracts import Contract, validator_of
from agenthub._tasks.messages import Task
from agenthub._workers.annotations import warn_unless_task_expected
from agenthub._workers.current import running_job
from agenthub._workers.emitting import emitting, is_async
from agenthub._workers.generated import repeatable
from agenthub._workers.job import Job
from agenthub._workers.running_job import RunningJob

Handler = Callable[[Task, Job], object]
WrappedHandler = Callable[[Task, RunningJob], object]


@dataclass(frozen=True)
class PreparedHandler:
    """A handler in the forms in which a worker calls it."""

    in_thread: WrappedHandler
    """Blocks until the handler has ended."""
    on_loop: Handler | None = None
    """Returns a coroutine for `loop`. None if the handler needs a thread."""
    loop: asyncio.AbstractEventLoop | None = None
    options: HandlerOptions = NO_OPTIONS


def typed(
    handler: Callable[[Any, Job], object],
    input: Schema | None,
    output: Schema | None,
    contract: Contract[Any, Any] | None = None,
) -> PreparedHandler:
    """Like `threaded`, but validates the payload and the result with those schemas that are types.

    Validation runs in the handler's thread, so a large payload does not block the event loop.
    """
    input_model, output_model = model_of(input), model_of(output)
    if output_model and inspect.isasyncgenfunction(handler):
        raise TypeError("an async generator can't return the result that `output` requires: use `await job.emit`")
    run: Callable[[Any, RunningJob], object] = threaded(handler)
    if not input_model:
        warn_unless_task_expected(handler)
    if not input_model and not output_model:
        return PreparedHandler(run, emitting(handler) if is_async(handler) else None, running_loop())

    parse = input_parser(input, has_contract=contract is not None) if input_model else None
    is_shared = bool(contract and validator_of(contract))

    def handle(task: Task, job: RunningJob) -> object:
        result = run(parse(task) if parse else task, job)
        # A handler that has caught its suspension has no result.
        return (
            dump_output(output_model, result, is_shared=is_shared)
            if output_model and job.suspension is None
            else result
        )

    return PreparedHandler(handle)


def input_parser(input: Schema, *, has_contract: bool = False) -> Callable[[Task], object]:
    """A function that validates the payload of a task with a type, and raises PermanentError.

    The SDKs send a string as text. The CLI also sends JSON as text, so a type that accepts both prefers JSON, unless its
    callers have a contract.
    """
    model, types = model_of(input), json_types_of(input)
    is_string = types == {"string"} and not is_model(input)
    prefers_text = has_contract or types == {"string", "null"}

    def parse(task: Task) -> object:
        payload, readings, job = task.payload, None, running_job()
        if is_string and not is_json(task.content_type):
            readings = [json.dumps(task.text()).encode()]
        elif types & {"string", ""}:
            readings = readings_of(payload, task.content_type, prefers_text=prefers_text)
        read = partial(parse_input, model, payload, readings, listed_in(task.fields.headers, payload))
        if not isinstance(job, RunningJob):
            parsed = read()
        else:
            try:
                parsed = repeatable(job._open_run, "input", model, read, payload)  # noqa: SLF001 - not public.
            except PermanentError as error:
                if job.has_earlier_run:
                    raise PermanentError(f"{error}; the task has had an earlier run, so {ACCEPT_STORED}") from None
                raise
        return parsed if model is input else parsed.root

    return parse


def threaded(handler: Handler) -> WrappedHandler:
    """Wraps a handler so that a thread can call it. An async handler runs on the current event loop, and what a
    generator yields is emitted.

    The wrapper raises if the handler has seen an abort, so that partial output does not become the result. Raises
    TypeError if the handler does not accept a task and a job, which would otherwise fail every attempt of every task.
    """
    try:
        inspect.signature(handler).bind("task", "job")
    except TypeError as error:
        raise TypeError(f"a handler is called with a task and a job: {error}") from error
    except (NameError, ValueError):  # An annotation may be undefined, and some built-in functions have no signature.
        pass
    handler = discard_after_abort(emitting(handler))
    loop = running_loop()
    return on_loop(loop, handler) if loop else handler


def discard_after_abort(handler: Handler) -> Handler:
    def handle(task: Task, job: Job) -> object:
        returned = handler(task, job)
        if job.given_up:
            raise RuntimeError("aborted")
        return returned

    return handle


def on_loop(loop: asyncio.AbstractEventLoop, handler: Handler) -> WrappedHandler:
    """If the handler returns a coroutine, runs that on the loop, and cancels it on an abort."""

    def handle(task: Task, job: RunningJob) -> object:
        returned: Any = handler(task, job)
        if not inspect.iscoroutine(returned):
            return returned
        if not loop.is_running():
            returned.close()
            log.error(
                "can't work on %s, because the event loop has ended: close the hub before the loop (task %s)",
                task.to,
                job.signal.task_id,
            )
            raise RetryLater(5, "the event loop has ended")
        finished: Future[asyncio.Task[object]] = Future()
        job.expect_on_loop(loop)
        loop.call_soon_threadsafe(start_task, returned, job, finished)
        # Wait for the end, not only for the abort: the handler keeps its slot while it cleans up.
        return result_of(finished.result(), job.signal)

    return handle


def result_of(task: asyncio.Task[object], aborted: Aborted) -> object:
    """What an async handler has returned. Raises after an abort, because the handler may have caught its cancellation."""
    result = uncontained(task)
    if aborted.is_set():
        raise RuntimeError("aborted")
    return result


def start_task(coroutine: Coroutine[Any, Any, object], job: RunningJob, finished: Future[asyncio.Task[object]]) -> None:
    """Runs on the event loop. Gives the asyncio task to `finished` when it has ended."""

    async def start() -> object:
        job.claim_start()
        returned = await coroutine
        await job.admit_return()
        return returned

    task = asyncio.create_task(contained(start))
    # Otherwise a coroutine that has not started causes a warning.
    task.add_done_callback(lambda _: coroutine.close())
    job.run_in(task)
    task.add_done_callback(lambda _: job.note_end(has_returned=has_returned(task)))
    task.add_done_callback(finished.set_result)
    cancel_on_abort(task, job.signal)


def has_returned(task: asyncio.Task[object]) -> bool:
    return not task.cancelled() and task.exception() is None


def cancel_on_abort(task: asyncio.Task[object], aborted: Aborted) -> None:
    aborted.on_set(partial(call_on_loop, task.get_loop(), task.cancel))
