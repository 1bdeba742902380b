"""Gives an app the finished message of each turn, whether or not a browser is connected."""

import asyncio
import inspect
import uuid
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, cast, overload

from agenthub._app.app import App, names_of_caller
from agenthub._app.signatures import signature_of
from agenthub._base.docstrings import docstring_of
from agenthub._base.errors import RetryLater, StepMisuse
from agenthub._base.futures import HubFuture
from agenthub._hub import Hub
from agenthub._payloads.schemas import dump_output, model_of
from agenthub._tasks.events import StreamEvent
from agenthub._tasks.messages import Task
from agenthub._workers.emitting import emitting, is_async
from agenthub._workers.forwarding import encode_result, needs_upload
from agenthub._workers.handling import Handler, input_parser
from agenthub._workers.job import Job
from agenthub._workers.steps.scope import current_scope
from agenthub._workers.sync_job import SyncJob
from agenthub.chat._notes import CHAT_ID_HEADER, CHAT_USER_HEADER, PREVIOUS_HEADER, ChatNotes, Owner, headers_of
from agenthub.chat._options import check_function, check_hub, hub_of
from agenthub.chat._parts.parts_reply import PartsReply, TurnEnd
from agenthub.chat._relay import read_reply
from agenthub.chat._reply import text_of_payload
from agenthub.chat._request import TURN_ID
from agenthub.chat._tasks import ChatTasks

# Marks the cleanup that finishes a stopped or failed turn.
CLEANUP_HEADER = "agenthub-chat-cleanup"
POLL_S, MAX_WAIT_MS = 0.05, 10_000
FINISH_STEP = "chat:finish"
# The output before this step is the whole answer. Each run has its own, because it may emit another answer.
READ_STEP = "chat:read"


@dataclass(frozen=True)
class FinishedTurn:
    """An ended turn."""

    user: str
    chat_id: str
    message: dict[str, Any]
    """The answer as the page has it. A turn that continues after a tool in the browser has the same message id again."""
    state: TurnEnd
    """Unless it is `succeeded`, the message is partial."""
    finish_reason: str | None


OnFinish = Callable[[FinishedTurn], object]


@overload
def with_on_finish(hub: Hub | App, handler: Callable[..., object], on_finish: OnFinish) -> Handler: ...


@overload
def with_on_finish(hub: Hub | App, *, on_finish: OnFinish) -> Callable[[Callable[..., object]], Handler]: ...


def with_on_finish(
    hub: Hub | App, handler: Callable[..., object] | None = None, on_finish: OnFinish | None = None
) -> Callable[..., object]:
    """Wraps the handler of a chat whose route has the option `parts`. Without `handler`, it returns a decorator.

    `on_finish(turn)` runs as a step before the turn succeeds, so the next turn finds what it has saved. For a turn that
    is stopped or fails with a partial answer, it runs in a cleanup. It may be async if the handler is.

    The handler's annotations select its input and output, as for `App.handler`. Don't pass types to `Hub.work`, because
    the cleanup is a task for the same mailbox that has neither.
    """
    check_hub(hub)
    check_function(on_finish, "on_finish")
    if handler is None:
        return lambda function: wrap(hub, function, cast(OnFinish, on_finish), names_of_caller())
    return wrap(hub, handler, cast(OnFinish, on_finish), names_of_caller())


def wrap(hub: Hub | App, handler: Callable[..., object], on_finish: OnFinish, names: Mapping[str, Any]) -> Handler:
    check_function(handler, "handler")
    if is_async(on_finish) and not is_async(handler):
        raise TypeError("on_finish is async, so the handler must be async too")
    finishing = Finishing(hub, handler, on_finish, names)

    def handle(task: Task, job: Job) -> object:
        return finishing.in_thread(task, cast(SyncJob, job))

    async def handle_async(task: Task, job: Job) -> object:
        return await finishing.on_loop(task, job)

    wrapped = handle_async if is_async(handler) else handle
    # Unlike `functools.wraps`, this keeps the signature of the wrapper.
    wrapped.__qualname__ = getattr(handler, "__qualname__", wrapped.__qualname__)
    wrapped.__doc__ = docstring_of(handler)
    return wrapped


class Finishing:
    """Runs a handler and `on_finish`. The two entries differ only in how they wait."""

    def __init__(
        self, hub: Hub | App, handler: Callable[..., object], on_finish: OnFinish, names: Mapping[str, Any]
    ) -> None:
        signature = signature_of(handler, names)
        read = signature.read if signature.input is None else input_parser(signature.input)
        self._hub = hub
        self._on_finish = on_finish
        self._output = model_of(signature.output)
        self._handler: Handler = emitting(
            lambda task, job: handler(read(task), job) if signature.takes_job else handler(read(task))
        )

    def in_thread(self, task: Task, job: SyncJob) -> object:
        if turn_id := cleaned_turn(task):
            job.step(FINISH_STEP, lambda: self._report(asyncio.run(self._partial_turn(task, turn_id))))
            asyncio.run(self._note_saved(task, turn_id))
            return None
        if PREVIOUS_HEADER in task.headers:
            asyncio.run(self._wait_for_previous(task))
        if registered := register_cleanup(task, job):
            registered.result()
        if inspect.iscoroutine(returned := self._handler(task, job)):
            return self._conclude(task, job, returned)
        result = self._validated(returned)

        def finish() -> None:
            job.step(READ_STEP, lambda: None, key=(key := new_read_key()))
            self._report(asyncio.run(self._whole_turn(task, key, result)))

        if registered:
            job.step(FINISH_STEP, finish)
        return result

    async def on_loop(self, task: Task, job: Job) -> object:
        async def finish_partial(turn_id: str) -> None:
            await self._report_async(await self._partial_turn(task, turn_id))

        if turn_id := cleaned_turn(task):
            await job.step(FINISH_STEP, partial(finish_partial, turn_id))
            await self._note_saved(task, turn_id)
            return None
        if PREVIOUS_HEADER in task.headers:
            await self._wait_for_previous(task)
        if registered := register_cleanup(task, job):
            await registered
        return await self._conclude(task, job, cast(Awaitable[object], self._handler(task, job)))

    async def _conclude(self, task: Task, job: Job, answering: Awaitable[object]) -> object:
        result = self._validated(await answering)

        async def finish() -> None:
            await job.step(READ_STEP, lambda: None, key=(key := new_read_key()))
            await self._report_async(await self._whole_turn(task, key, result))

        if TURN_ID.fullmatch(task.id):
            await job.step(FINISH_STEP, finish)
        return result

    async def _note_saved(self, cleanup: Task, turn_id: str) -> None:
        owner = Owner(cleanup.headers[CHAT_USER_HEADER], cleanup.context_id)
        await ChatNotes(hub_of(self._hub), cleanup.to).add_saved(owner, turn_id)

    async def _wait_for_previous(self, task: Task) -> None:
        """An interrupted turn is saved by its cleanup, which may need this worker's slot. Raises RetryLater."""
        hub, id = hub_of(self._hub), task.headers[PREVIOUS_HEADER]
        # Both times are the broker's, because the clocks of the route and the worker may differ.
        own = await ChatTasks(hub, task.to).get(task.id)
        if not own or not own.held_since_ms or own.held_since_ms - own.accepted_at_ms > MAX_WAIT_MS:
            return
        previous = await ChatTasks(hub, task.to).get(id)
        # A turn without events has registered no cleanup, or has nothing to save.
        has_cleanup = previous and previous.state == "cancelled" and previous.record and previous.record.event_count
        if has_cleanup and not await ChatNotes(hub, task.to).is_saved(id):
            raise RetryLater(POLL_S, "the interrupted turn is not saved yet")

    def _validated(self, result: object) -> object:
        return dump_output(self._output, result) if self._output else result

    def _report(self, turn: FinishedTurn | None) -> None:
        if turn and inspect.isawaitable(returned := self._on_finish(turn)):
            if inspect.iscoroutine(returned):
                returned.close()
            raise StepMisuse("on_finish has returned something to await, so the handler must be an async function")

    async def _report_async(self, turn: FinishedTurn | None) -> None:
        if not turn:
            return
        on_finish = self._on_finish
        returned = on_finish(turn) if is_async(on_finish) else await asyncio.to_thread(on_finish, turn)
        if inspect.isawaitable(returned):
            await returned

    async def _whole_turn(self, task: Task, key: str, result: object) -> FinishedTurn | None:
        reply = await read(hub_of(self._hub), task.to, task.id, READ_STEP, key)
        reply.conclude("succeeded", text_of(result))
        return finished_turn(task, reply)

    async def _partial_turn(self, cleanup: Task, turn_id: str) -> FinishedTurn | None:
        reply = await read(hub_of(self._hub), cleanup.to, turn_id, FINISH_STEP)
        return finished_turn(cleanup, reply) if reply.message["parts"] else None


def cleaned_turn(task: Task) -> str | None:
    """The id of the turn that the task finishes, if the task is a cleanup."""
    if not isinstance(task, Task):
        raise StepMisuse("with_on_finish() needs the task: annotate the handler's input instead of passing `input`")
    return task.parent.id if task.parent and CLEANUP_HEADER in task.headers else None


def new_read_key() -> str:
    """The step with this key is no sign of a changed handler, even if `on_finish` has waited in an earlier run."""
    key = uuid.uuid4().hex
    if scope := current_scope.get():
        with scope.shared.lock:
            scope.shared.recorder.journal.progress.calls.add(scope.prepare().peek(READ_STEP, key))
    return key


def register_cleanup(task: Task, job: Job) -> HubFuture[Any] | None:
    """None if the task is no turn."""
    if not TURN_ID.fullmatch(task.id):
        return None
    user, chat_id = task.headers.get(CHAT_USER_HEADER), task.headers.get(CHAT_ID_HEADER)
    if user is None or chat_id is None:
        raise StepMisuse("with_on_finish() needs a chat route with the option parts")
    return job.cleanup(
        task.to, key=FINISH_STEP, headers=headers_of(user, {CHAT_ID_HEADER: chat_id, CLEANUP_HEADER: "1"})
    )


def finished_turn(task: Task, reply: PartsReply) -> FinishedTurn | None:
    """Without an end, the turn has called `on_finish` itself."""
    user, chat_id = task.headers[CHAT_USER_HEADER], task.headers[CHAT_ID_HEADER]
    return FinishedTurn(user, chat_id, reply.message, reply.state, reply.finish_reason) if reply.state else None


async def read(hub: Hub, mailbox: str, id: str, step: str, key: str = "") -> PartsReply:
    """Reads a turn up to its end, or up to the success of a step."""

    def is_last(event: StreamEvent) -> bool:
        return event.kind == "step" and (event.name, event.key, event.state) == (step, key, "succeeded")

    reply = PartsReply(id, base=await ChatNotes(hub, mailbox).base_of(id))
    await read_reply(ChatTasks(hub, mailbox), id, reply, is_last)
    return reply


def text_of(result: object) -> str:
    return "" if needs_upload(result) else text_of_payload(*encode_result(result))
