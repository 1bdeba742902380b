"""A connection to AgentHub."""

import asyncio
import contextlib
import os
import uuid
from collections.abc import Awaitable, Callable, Generator, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, Self, TypeVar, Unpack, get_args, overload

from agenthub._base.abort import current_abort
from agenthub._base.arguments import (
    checked_count,
    checked_name,
    checked_seconds,
    checked_text,
    checked_texts,
    invalid,
    message_of,
)
from agenthub._base.enums import CancelOutcome
from agenthub._base.event_loops import running_loop
from agenthub._base.futures import HubFuture
from agenthub._base.logs import log
from agenthub._connection.generated_name import generated_name
from agenthub._connection.greenlets import prepare_grpc, require_real_threads
from agenthub._connection.session import Hooks, Session
from agenthub._connection.settings import Tls, Token, resolve_settings
from agenthub._connection.shutdown import cancel_close_at_exit, close_at_exit
from agenthub._payloads.schemas import Schema
from agenthub._queries import browse, cards, controls, costs, dead_letters, erasures, journals, schedules, trees
from agenthub._queries.browse import AgentInfo, EndedState, ListedState, Listing, SearchResults, TaskInfo
from agenthub._queries.cards import Card
from agenthub._queries.controls import Throttle
from agenthub._queries.costs import CostGrouping, CostReport
from agenthub._queries.dead_letters import DeadLetterIds, ReplayResult
from agenthub._queries.erasures import Erasure, ErasureStage
from agenthub._queries.stream import Stream, TypedStream
from agenthub._queries.trees import TaskTree
from agenthub._queries.watch import Watch
from agenthub._requests.publishing import PublishAck, log_failure
from agenthub._requests.questions import InputAck, OnQuestion, send_input
from agenthub._requests.request import OnProgress, Request, TypedRequest
from agenthub._requests.sender import Sender
from agenthub._steps.handler_options import NO_OPTIONS, OnChangeOption, refuses_defaults
from agenthub._steps.listing import StepInfo
from agenthub._steps.retry_policy import RetryOption, Timeout
from agenthub._tasks.content import encode_content
from agenthub._tasks.contracts import Contract, In, Out, Target, check_readable, validator_of
from agenthub._tasks.fields import TaskFields, build_task, single_task
from agenthub._tasks.messages import Result, Task
from agenthub._tasks.tracers import create_traces
from agenthub._workers.blocked_workers import BlockedWorkers
from agenthub._workers.emitting import is_async
from agenthub._workers.handling import PreparedHandler, typed
from agenthub._workers.job import Job
from agenthub._workers.sync_job import SyncJob
from agenthub._workers.worker import Worker
from agenthub._workers.workers import Workers
from agenthub.v1 import admin_pb2, broker_pb2, registry_pb2, session_pb2, task_pb2

if TYPE_CHECKING:
    from opentelemetry.trace import Tracer

Model = TypeVar("Model")
Value = TypeVar("Value")

# How many results of requests may be unsettled.
RESULTS_WINDOW = 256
SIGNAL_CHECK_S = 0.25


class Hub:
    """A thread-safe connection that works on, publishes and requests tasks as an agent.

    It reconnects automatically; workers, requests and publishes continue on the new connection. Without `agent`,
    results go to a generated name, and are lost when the program exits.

    `address`, `token`, `tls` and `namespace` default to the `AGENTHUB_CLIENT_*` and `AGENTHUB_BROKER_*` variables, and
    the address then to `localhost:50051`. A malformed value raises ValueError.

    For a token that expires, pass a function, which is called before each connection. `tls=True` trusts the system root
    CAs; for a private CA or a client certificate, pass the result of `grpc.ssl_channel_credentials`.

    `durability` is the minimum durability of published tasks. A broker that can't provide it refuses them.

    `namespace` is the namespace to work in, for administrators of the default namespace.

    With `connect_timeout_s`, the constructor waits for the connection, and raises HubError if no broker accepts it in
    that time. Without it, the constructor returns at once, and the hub connects in the background.

    `tracer` is an OpenTelemetry tracer, or False for none. Default: that of the global provider, if one is already set.

    `step_retry` and `step_timeout_s` are the defaults for `retry` and `timeout_s` of the steps of all handlers.
    Without `step_retry`, a handler's own steps have five tries, and those of adapters have one.

    `on_change` applies if a handler makes a new call before it has reached the point where its task has waited. With
    "hold", the default, the call does not start, and the task waits for other code. With "continue", it gives a replay
    warning. A function gets the task, and returns one of these. If it raises, the task is held.

    `version` is that of the handlers' code, by default 0. A task keeps the version with which it began, as
    `job.version`. A worker holds the tasks of higher versions.
    """

    @refuses_defaults
    def __init__(
        self,
        address: str | None = None,
        agent: str = "",
        token: Token | None = None,
        tls: Tls | None = None,
        durability: Literal["memory", "stored", "replicated", "synced"] | None = None,
        *,
        namespace: str | None = None,
        connect_timeout_s: float | None = None,
        tracer: "Tracer | Literal[False] | None" = None,
        step_retry: RetryOption = None,
        step_timeout_s: Timeout = None,
        on_change: OnChangeOption = None,
        version: int | None = None,
    ) -> None:
        self._handler_options = NO_OPTIONS.overridden(on_change, version, step_retry, step_timeout_s)
        self._agent = checked_text(agent, "agent") or generated_name()
        settings = resolve_settings(dict(os.environ), address, token, tls, namespace)
        prepare_grpc()
        self._session = Session(settings, durability, self._agent, has_generated_name=not agent)
        self._link = self._session.link
        traces = create_traces(tracer)
        self._sender = Sender(self._session, traces, self._agent, self._read_replies)
        self._threads = self._sender.threads
        self._workers = Workers(self._sender, traces)
        self._blocked_workers = BlockedWorkers(self._session, self._workers)
        # Reads the results of requests, even while the session is closing.
        self._replies: Worker | None = None
        self._session.open(
            Hooks(
                connecting=self._sender.publisher.reseed,
                delivered=self._deliver,
                progressed=self._sender.requester.progressed,
                detached=self._workers.forget,
                closing=self._stop_workers,
                ended=self._sender.end,
                failed=self.close,
            )
        )
        # Otherwise a program that publishes and exits would lose its unacknowledged tasks.
        close_at_exit(self.close)
        if connect_timeout_s is not None:
            try:
                self._link.wait_connected(checked_seconds(connect_timeout_s, "connect_timeout_s"))
            except BaseException:
                self.close()
                raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        # Async handlers need the event loop to finish.
        await asyncio.to_thread(self.close)

    @overload
    def work(
        self,
        mailbox: str,
        handler: Callable[[Task, SyncJob], object],
        concurrency: int = 10,
        agent: str = "",
        types: Iterable[str] = (),
        *,
        description: str | None = None,
        examples: Iterable[str] | None = None,
        tags: Iterable[str] | None = None,
        input: Mapping[str, Any] | None = None,
        output: Schema | None = None,
        a2a_card: Mapping[str, Any] | None = None,
        step_retry: RetryOption = None,
        step_timeout_s: Timeout = None,
        on_change: OnChangeOption = None,
        version: int | None = None,
    ) -> Worker: ...

    @overload
    def work(
        self,
        mailbox: str,
        handler: Callable[[Model, SyncJob], object],
        concurrency: int = 10,
        agent: str = "",
        types: Iterable[str] = (),
        *,
        description: str | None = None,
        examples: Iterable[str] | None = None,
        tags: Iterable[str] | None = None,
        input: type[Model],
        output: Schema | None = None,
        a2a_card: Mapping[str, Any] | None = None,
        step_retry: RetryOption = None,
        step_timeout_s: Timeout = None,
        on_change: OnChangeOption = None,
        version: int | None = None,
    ) -> Worker: ...

    @overload
    def work(
        self,
        mailbox: Contract[In, Out],
        handler: Callable[[In, SyncJob], Out | Awaitable[Out] | Generator[Any, Any, Out]],
        concurrency: int = 10,
        agent: str = "",
        types: Iterable[str] = (),
        *,
        description: str | None = None,
        examples: Iterable[str] | None = None,
        tags: Iterable[str] | None = None,
        a2a_card: Mapping[str, Any] | None = None,
        step_retry: RetryOption = None,
        step_timeout_s: Timeout = None,
        on_change: OnChangeOption = None,
        version: int | None = None,
    ) -> Worker: ...

    @refuses_defaults
    def work(
        self,
        mailbox: Target,
        handler: Callable[[Any, Any], object],
        concurrency: int = 10,
        agent: str = "",
        types: Iterable[str] = (),
        *,
        description: str | None = None,
        examples: Iterable[str] | None = None,
        tags: Iterable[str] | None = None,
        input: Schema | None = None,
        output: Schema | None = None,
        a2a_card: Mapping[str, Any] | None = None,
        step_retry: RetryOption = None,
        step_timeout_s: Timeout = None,
        on_change: OnChangeOption = None,
        version: int | None = None,
    ) -> Worker:
        """Calls `handler(task, job)` for each task of the mailbox, in a thread; if it is async, on the running loop.

        Its return value is the result: bytes, text, a JSON-serializable value, or an `Upload`. A received task, result
        or `Content` passes its payload on. At most `concurrency` handlers run at a time; an aborted handler counts
        until it returns, for at most ten seconds.

        A handler that is or returns a generator or an async iterable emits each item except None, as with `job.emit`.
        Only a plain generator can return a value; otherwise the result is empty.

        `agent` names the worker; the default is the hub's agent. With `types`, tasks of other types stay in the
        mailbox. A second call with the same mailbox, agent and types replaces the handler.

        With `description`, `examples`, `tags`, `input`, `output` or `a2a_card`, the mailbox's card is stored before the
        worker takes tasks. The call waits for that, and raises HubError if the card is invalid or denied. On an event
        loop it returns at once, and such a refusal ends the session. After any other failure, the worker runs without
        the card.

        `input` and `output` are types that Pydantic validates, such as models, data classes and `list[str]`, or JSON
        Schemas that only describe. With an input type, the handler gets an instance instead of the task, and an invalid
        payload fails the task permanently. With an output type, an invalid result fails the attempt. A `Contract` in
        place of the mailbox supplies both.

        `a2a_card` declares that the handler speaks A2A: it gets every A2A request whole, as `application/a2a+json`. The
        dict has any fields of an A2A 1.0 agent card, such as `skills`; `{}` only declares A2A.

        `step_retry`, `step_timeout_s`, `on_change` and `version` replace those of the hub for this handler.
        """
        contract = mailbox if isinstance(mailbox, Contract) else None
        if isinstance(mailbox, Contract):
            if input is not None or output is not None:
                raise TypeError(
                    f"`work` takes no input or output with a contract: set them in that of {mailbox.mailbox}"
                )
            check_readable(mailbox)
            input, output, mailbox = mailbox.input, mailbox.output, mailbox.mailbox
        if checked_name(mailbox, "mailbox").startswith("reply:"):
            raise ValueError(f"{mailbox} has no tasks: use `results`")
        card = cards.build_card(description, examples, tags, input, output, a2a_card)
        attach = session_pb2.Attach(
            mailbox=mailbox,
            window=checked_count(concurrency, "concurrency"),
            agent=checked_text(agent, "agent") or self._agent,
            types=checked_texts(types, "types"),
        )
        options = self._handler_options.overridden(on_change, version, step_retry, step_timeout_s)
        handle = replace(self._prepare(handler, input, output, contract), options=options)
        if card is None:
            return self._workers.attach(handle, attach)
        if running_loop():
            return self._workers.attach_after_card(handle, attach, card)
        cards.put_card(self._link, mailbox, card)
        return self._workers.attach(handle, attach)

    def results(self, requester: str, handler: Callable[[Result, Job], object]) -> Worker:
        """Calls `handler(result, job)` for each result of the tasks that were published with this requester.

        A result stays at the broker until the handler has returned.
        """
        return self._read_results(checked_name(requester, "requester"), handler, window=10)

    def watch(self, mailbox: str, types: Iterable[str] = ()) -> Watch:
        """Iterates over the task events of a mailbox, without affecting the tasks.

        `for event in hub.watch("type:review"): print(event.state, event.executor)` sees all events after this call
        returns. With asyncio, `async for` sees those after the loop begins. If the broker restarts, or the next event
        is not read for ten seconds, events may be missing, which is logged.
        """
        self._link.check_process()
        watch = Watch(self._session, mailbox, types)
        if not running_loop():
            watch.begin()
        return watch

    @overload
    def publish(self, mailbox: str, payload: object = None, **fields: Unpack[TaskFields]) -> HubFuture[PublishAck]: ...

    @overload
    def publish(
        self, mailbox: Contract[In, Out], payload: In, **fields: Unpack[TaskFields]
    ) -> HubFuture[PublishAck]: ...

    def publish(self, mailbox: Target, payload: object = None, **fields: Unpack[TaskFields]) -> HubFuture[PublishAck]:
        """Publishes a `task`. The future gives the broker's ack, or raises the refusal.

        The ack's `duplicate` says whether the task was dropped because its id was in use; None means unknown.

        With an `Upload`, this call, `request` and `stream` wait until it has ended, except on an event loop.
        """
        return self._sender.publish(build_task(mailbox, payload, fields), payload)

    def publish_batch(self, tasks: Iterable[task_pb2.Task]) -> HubFuture[PublishAck]:
        """Publishes many tasks at once. If some are refused, the future raises, and the others are still accepted.

        The ack's `is_duplicate(index)` says for each task whether its id was in use.
        """
        return self._sender.publisher.guard(self._sender.publisher.publish_batch(tasks))

    @overload
    def request(
        self,
        mailbox: str,
        payload: object = None,
        *,
        on_progress: OnProgress | None = None,
        on_question: OnQuestion | None = None,
        **fields: Unpack[TaskFields],
    ) -> Request: ...

    @overload
    def request(
        self,
        mailbox: Contract[In, Out],
        payload: In,
        *,
        on_progress: OnProgress | None = None,
        on_question: OnQuestion | None = None,
        **fields: Unpack[TaskFields],
    ) -> TypedRequest[Out]: ...

    def request(
        self,
        mailbox: Target,
        payload: object = None,
        *,
        on_progress: OnProgress | None = None,
        on_question: OnQuestion | None = None,
        **fields: Unpack[TaskFields],
    ) -> Request:
        """Publishes a `task`, and returns a future of its result. In a handler, it is cancelled with the handler's
        task, and the handler keeps its slot; see `Job.request`.

        With an id and `keep_result`, repeating the request returns the same result, even after a crash.

        With a `Contract`, the result has a validated `value`, or the request raises InvalidResultError.

        `on_progress(report)` is called for each progress report, in order and before the result: in a thread, or on the
        running loop if it is async.

        `on_question(question)` is called in the same way when the task or a descendant is suspended, and returns the
        answer. If it raises, the request raises that exception, and the task is cancelled unless its result is kept.
        """
        task = single_task(mailbox, payload, fields)
        request = self._sender.request(task, payload, on_progress, on_question, validator_of(mailbox))
        if handler := current_abort.get():
            self._blocked_workers.watch(request, handler)
        return request

    @overload
    def stream(
        self, mailbox: str, payload: object = None, *, progress: bool = False, **fields: Unpack[TaskFields]
    ) -> Stream: ...

    @overload
    def stream(
        self, mailbox: Contract[In, Out], payload: In, *, progress: bool = False, **fields: Unpack[TaskFields]
    ) -> TypedStream[Out]: ...

    def stream(
        self, mailbox: Target, payload: object = None, *, progress: bool = False, **fields: Unpack[TaskFields]
    ) -> Stream:
        """Publishes a retained `task` at once, and returns its events: `for event in hub.stream("type:chat", "Hi")`.

        If the id is in use, the events are those of the existing task. In a handler, the task is cancelled with the
        handler's task, unless it has `keep_result`. `progress` adds a `ProgressEvent` for the latest progress report.
        """
        task = single_task(mailbox, payload, fields)
        if fields.get("retain") is False:
            log.warning(
                "a stream for %s ignores retain=False, because it reads a retained task: use `request`", task.to
            )
        return self._sender.stream(task, payload, bool(progress), validator_of(mailbox))

    def cancel(self, mailbox: str, task_id: str) -> HubFuture[CancelOutcome]:
        """Cancels a task, its upload, or a schedule. The future gives `cancelled`, `too_late` or `not_found`."""
        self._link.check_process()
        return self._sender.cancel(checked_text(mailbox, "mailbox"), checked_text(task_id, "task_id"))

    def cancel_tasks(self, mailbox: str, *, fairness_key: str, reason: str = "") -> HubFuture[int]:
        """Cancels the unfinished tasks with a fairness key, also running ones. The future gives their number."""
        request = admin_pb2.CancelTasksRequest(
            mailbox=checked_name(mailbox, "mailbox"),
            fairness_key=dead_letters.checked_key(fairness_key),
            reason=checked_text(reason, "reason"),
        )
        return self._change("the cancellation of tasks", lambda: dead_letters.cancel(self._link, request))

    def events(self, mailbox: str, task_id: str, *, after: int = 0, progress: bool = False) -> Stream:
        """The events of an existing task, while it runs or after it has ended, that follow the event number `after`.

        `progress` adds a `ProgressEvent` for the latest progress report, while the task runs.
        """
        if not isinstance(after, int) or not 0 <= after < 2**32:
            raise ValueError(f"after must be the number of an event, or 0, not {after!r}")
        mailbox, task_id = checked_text(mailbox, "mailbox"), checked_text(task_id, "task_id")
        require_real_threads("a stream")
        return Stream(self._sender.readers, self._sender.loop, mailbox, task_id, after, progress=bool(progress))

    def answer(
        self,
        mailbox: str,
        task_id: str,
        content: object,
        *,
        id: str = "",
        question: int = 0,
        name: str | None = None,
        on_behalf_of: str = "",
    ) -> HubFuture[InputAck]:
        """Gives a suspended task its input: text, bytes or a JSON-serializable value. A worker then gets the task again.

        `id` is the idempotency key within the task. With `question`, an event number, the input counts only for that
        question. The future raises HubError with FAILED_PRECONDITION if the task does not wait for the input, or if the
        input has neither `question` nor `name` and the task has had another question.

        At the root of a tree, this also answers a descendant: `question` is the number of its `SubtaskQuestionEvent`.

        With `name`, the input is for `job.receive(name)`. The task keeps the input until it makes that call.

        `on_behalf_of` names the user for whom a back end answers. It is recorded beside the caller, and grants nothing.
        """
        # An unset variable must not answer whatever question is open.
        if name == "":
            raise invalid("name", "text that is not empty", name)
        request = broker_pb2.SendInputRequest(
            mailbox=checked_text(mailbox, "mailbox"),
            task_id=checked_text(task_id, "task_id"),
            input_id=checked_text(id, "id") or uuid.uuid4().hex,
            content=encode_content(content, "answer"),
            question_number=checked_count(question, "question"),
            name="" if name is None else checked_text(name, "name"),
            on_behalf_of=checked_text(on_behalf_of, "on_behalf_of"),
        )
        return self._change(f"an answer for task {task_id}", lambda: send_input(self._link, request))

    def wake(self, mailbox: str, task_id: str) -> HubFuture[None]:
        """Ends the `job.sleep` of a task. The future raises HubError with FAILED_PRECONDITION if the task does not sleep."""
        request = message_of(broker_pb2.WakeTaskRequest, mailbox=mailbox, task_id=task_id)
        return self._change(f"waking task {task_id}", lambda: journals.wake(self._link, request))

    def steps(self, mailbox: str, task_id: str) -> HubFuture[list[StepInfo]]:
        """Lists the steps and the waits of a task so far, with their times, cost and results.

        The caller needs the permissions for the task's payload and its events. The future raises HubError with
        NOT_FOUND if the broker does not know the task.
        """
        self._link.check_process()
        query = message_of(broker_pb2.ReadJournalRequest, mailbox=mailbox, task_id=task_id)
        return self._threads.submit(lambda: journals.list_steps(self._link, query))

    def get_task(
        self,
        mailbox: str,
        task_id: str,
        *,
        include_task: bool = False,
        include_result: bool = False,
        include_history: bool = False,
    ) -> HubFuture[TaskInfo | None]:
        """Looks up a task. The future gives None if the broker does not know it.

        An empty mailbox searches all unfinished tasks, which is slow. `include_task` adds the task with its payload, and
        `include_result` its result, if that is kept or the task is a dead letter. `include_history` adds the record of
        an ended task.
        """
        self._link.check_process()
        query = message_of(
            broker_pb2.GetTaskRequest,
            mailbox=mailbox,
            task_id=task_id,
            include_task=include_task,
            include_result=include_result,
            include_history=include_history,
        )
        return self._threads.submit(lambda: browse.get_task(self._link, query))

    def task_tree(self, mailbox: str, task_id: str) -> HubFuture[TaskTree | None]:
        """Looks up a task and its descendants, with their states and cost. The future gives None for an unknown task.

        An empty mailbox searches all unfinished tasks, which is slow.
        """
        self._link.check_process()
        query = broker_pb2.GetTaskTreeRequest(
            mailbox=checked_text(mailbox, "mailbox"), task_id=checked_text(task_id, "task_id")
        )
        return self._threads.submit(lambda: trees.get_task_tree(self._link, query))

    def list_tasks(
        self,
        mailbox: str = "",
        *,
        states: Iterable[ListedState] = (),
        type: str = "",
        requester: str = "",
        context_id: str = "",
        fairness_key: str | None = None,
        held: bool = False,
        include_task: bool = False,
        page_size: int = 0,
    ) -> Listing[TaskInfo]:
        """Iterates over unfinished tasks and dead letters, with `for` or `async for`. Default: those of all mailboxes.

        The states `succeeded` and `cancelled` list the tasks whose results are kept. `page_size` is at most 1000.
        With `held`, it lists only held tasks.
        """
        query = message_of(
            broker_pb2.ListTasksRequest,
            mailbox=mailbox,
            states=browse.state_names(states),
            type=type,
            requester=requester,
            context_id=context_id,
            fairness_key="" if fairness_key is None else dead_letters.checked_key(fairness_key),
            held=held,
            include_task=include_task,
            page_size=page_size,
        )
        return browse.list_tasks(self._link, query)

    def search(
        self,
        mailbox: str = "",
        *,
        type: str = "",
        states: Iterable[EndedState] = (),
        since_ms: int = 0,
        until_ms: int = 0,
        requester: str = "",
        executor: str = "",
        context_id: str = "",
        headers: Mapping[str, str] | None = None,
        id_prefix: str = "",
        text: str = "",
        ignore_case: bool = False,
        page_size: int = 0,
    ) -> SearchResults:
        """Iterates over the ended tasks that match all filters, newest first, with `for` or `async for`.

        The task has ended at or after `since_ms` and before `until_ms`, in Unix milliseconds. `text` occurs in its
        error, or in the first 16 KiB of its payload or result, where JSON escapes are decoded. `ignore_case` matches
        it in upper and lower case. `page_size` is at most 1000.
        """
        query = message_of(
            broker_pb2.SearchTasksRequest,
            mailbox=mailbox,
            type=type,
            states=browse.state_names(states, get_args(EndedState)),
            since_ms=since_ms,
            until_ms=until_ms,
            requester=requester,
            executor=executor,
            context_id=context_id,
            headers=headers,
            id_prefix=id_prefix,
            text=text,
            ignore_case=ignore_case,
            page_size=page_size,
        )
        return SearchResults(self._session, query)

    def cost(
        self,
        mailbox: str | None = None,
        *,
        by: CostGrouping = "fairness_key",
        since_ms: int = 0,
        until_ms: int = 0,
        fairness_key: str | None = None,
        requester: str | None = None,
    ) -> HubFuture[CostReport]:
        """Sums the tasks, failures and reported cost of a period, by fairness key or by mailbox.

        The period includes `since_ms` and excludes `until_ms`, in Unix milliseconds. By default, it lasts from the
        start of the history until now. Check the `gaps` of the result.
        """
        self._link.check_process()
        query = message_of(
            broker_pb2.GetCostRequest,
            group_by=costs.grouping_of(by),
            since_ms=since_ms,
            until_ms=until_ms,
            mailbox=costs.filter_of(mailbox, "mailbox"),
            fairness_key=costs.filter_of(fairness_key, "fairness_key"),
            requester=costs.filter_of(requester, "requester"),
        )
        return self._threads.submit(lambda: costs.load_report(self._link, query))

    def list_agents(self, prefix: str = "", *, page_size: int = 0) -> Listing[AgentInfo]:
        """Iterates over the attached agents whose names begin with `prefix`, with one entry for each mailbox."""
        return browse.list_agents(
            self._link, message_of(admin_pb2.ListAgentsRequest, prefix=prefix, page_size=page_size)
        )

    def cards(self, prefix: str = "", *, page_size: int = 0) -> Listing[Card]:
        """Iterates over the cards of the mailboxes whose names begin with `prefix`, with `for` or `async for`."""
        query = message_of(registry_pb2.ListCardsRequest, prefix=prefix, page_size=page_size)
        return cards.list_cards(self._link, query)

    def get_card(self, mailbox: str) -> HubFuture[Card | None]:
        """Looks up the card of a mailbox, with its workers and backlog. The future gives None if there is no card."""
        self._link.check_process()
        query = registry_pb2.GetCardRequest(mailbox=checked_text(mailbox, "mailbox"))
        return self._threads.submit(lambda: cards.get_card(self._link, query))

    def delete_card(self, mailbox: str) -> HubFuture[bool]:
        """Deletes the card of a mailbox, but no task. The future says whether there was a card."""
        request = registry_pb2.DeleteCardRequest(mailbox=checked_text(mailbox, "mailbox"))
        return self._change("the deletion of a card", lambda: cards.delete_card(self._link, request))

    def pause(self, mailbox: str) -> HubFuture[bool]:
        """Stops the delivery of a mailbox's tasks on all brokers until `resume`, also across restarts.

        Tasks that workers have received go on. The future gives False if the mailbox was paused already.
        """
        request = admin_pb2.PauseMailboxRequest(mailbox=checked_text(mailbox, "mailbox"))
        return self._change("pausing a mailbox", lambda: controls.pause(self._link, request))

    def resume(self, mailbox: str) -> HubFuture[bool]:
        """Ends the pause of a mailbox. The future says whether there was one."""
        request = admin_pb2.ResumeMailboxRequest(mailbox=checked_text(mailbox, "mailbox"))
        return self._change("resuming a mailbox", lambda: controls.resume(self._link, request))

    def set_throttle(self, mailboxes: str, *limits: int | str) -> HubFuture[Throttle]:
        """Limits each mailbox that matches a glob, with concurrency limits such as 5 and rate limits such as "60/1m".

        The limits replace those that were set for the same glob.
        """
        request = admin_pb2.SetThrottleRequest(
            mailboxes=checked_text(mailboxes, "mailboxes"), limits=[controls.limit_text(limit) for limit in limits]
        )
        return self._change("setting a throttle", lambda: controls.set_throttle(self._link, request))

    def remove_throttle(self, mailboxes: str) -> HubFuture[bool]:
        """Removes the throttle that was set for exactly this glob. The future says whether there was one."""
        request = admin_pb2.RemoveThrottleRequest(mailboxes=checked_text(mailboxes, "mailboxes"))
        return self._change("the removal of a throttle", lambda: controls.remove_throttle(self._link, request))

    def list_throttles(self) -> HubFuture[list[Throttle]]:
        """Lists the throttles that were set at run time, sorted by glob."""
        self._link.check_process()
        return self._threads.submit(lambda: controls.list_throttles(self._link))

    def list_dead_letters(self, mailbox: str = "", *, fairness_key: str | None = None) -> Listing[TaskInfo]:
        """Iterates over the dead letters of a mailbox, or of all mailboxes, with `for` or `async for`."""
        return self.list_tasks(mailbox, states=["dead"], fairness_key=fairness_key)

    def replay_dead_letters(
        self,
        mailbox: str,
        ids: DeadLetterIds | None = None,
        *,
        fairness_key: str | None = None,
        confirm: bool = False,
        budget: int = 0,
    ) -> HubFuture[ReplayResult]:
        """Puts the dead letters with these ids, or "all", or those with a fairness key, back into their mailbox.

        Ids that name no dead letter are ignored. `confirm` also replays the tasks whose replay may repeat or omit an
        effect. `budget` is the new budget of each task, which includes what it has spent.

        If some tasks need a confirmation, or can't get the budget, the others are replayed. The future then raises
        HubError with FAILED_PRECONDITION and the field `confirm` or `budget`. Its message has both counts and a reason.
        """
        task_ids, group = dead_letters.selection_of(ids, fairness_key)
        request = message_of(
            admin_pb2.ReplayDeadLettersRequest,
            mailbox=dead_letters.origin_of(mailbox),
            task_ids=task_ids,
            group=group,
            confirm=confirm,
            budget=budget,
        )
        return self._change(
            "a replay of dead letters",
            lambda: ReplayResult(0, 0, 0, "") if task_ids is None else dead_letters.replay(self._link, request),
        )

    def delete_dead_letters(
        self, mailbox: str, ids: DeadLetterIds | None = None, *, fairness_key: str | None = None
    ) -> HubFuture[int]:
        """Deletes dead letters permanently, selected as for a replay. The future gives their number."""
        task_ids, group = dead_letters.selection_of(ids, fairness_key)
        request = admin_pb2.PurgeMailboxRequest(
            mailbox=f"dead:{dead_letters.origin_of(mailbox)}", task_ids=task_ids, group=group
        )
        return self._change(
            "the deletion of dead letters", lambda: 0 if task_ids is None else dead_letters.delete(self._link, request)
        )

    def list_schedules(self, mailbox: str = "") -> Listing[TaskInfo]:
        """Iterates over the schedules of a mailbox, or of all mailboxes. Each is next due at its `not_before_ms`."""
        return browse.list_tasks(self._link, message_of(broker_pb2.ListTasksRequest, mailbox=mailbox, schedules=True))

    def run_schedule(self, mailbox: str, schedule_id: str) -> HubFuture[str]:
        """Creates a task of a schedule now, and leaves its next occurrence unchanged. The future gives the task's id.

        It raises HubError with FAILED_PRECONDITION if the previous scheduled task has not ended.
        """
        request = broker_pb2.RunScheduleRequest(
            mailbox=checked_name(mailbox, "mailbox"), task_id=checked_name(schedule_id, "schedule_id")
        )
        return self._change(f"running schedule {schedule_id}", lambda: schedules.run(self._link, request))

    def erase(
        self,
        *,
        task: tuple[str, str] | None = None,
        context_id: str | None = None,
        header: tuple[str, str] | None = None,
        dry_run: bool = False,
        until: ErasureStage = "deleted",
    ) -> HubFuture[Erasure]:
        """Erases tasks with their descendants, and cancels those that are unfinished. This can't be undone.

        Select them with exactly one of `task=(mailbox, id)`, `context_id` and `header=(name, value)`. By default, the
        future is done when no API returns their data; a dry run then has its count. The erasure continues if the
        program stops waiting. The caller needs the `admin` grant `eraseTasks`.
        """
        request = erasures.erase_request(task, context_id, header, dry_run=dry_run)
        erasures.check_stage(until)
        started = self._change("starting an erasure", lambda: erasures.start(self._link, request))
        return self._threads.submit(lambda: erasures.poll(self._link, started.result(), until))

    def wait_for_erasure(self, id: str, *, until: ErasureStage = "done") -> HubFuture[Erasure]:
        """Waits for an erasure, also while brokers restart. The future raises HubError with NOT_FOUND if it is unknown."""
        self._link.check_process()
        checked_name(id, "id")
        erasures.check_stage(until)
        return self._threads.submit(lambda: erasures.poll(self._link, erasures.get(self._link, id), until))

    def get_erasure(self, id: str) -> HubFuture[Erasure | None]:
        """Looks up the status of an erasure. The future gives None if the broker does not know it."""
        self._link.check_process()
        checked_name(id, "id")
        return self._threads.submit(lambda: erasures.find(self._link, id))

    def list_erasures(self) -> HubFuture[list[Erasure]]:
        """Lists the erasures of the namespace, newest first, without dry runs."""
        self._link.check_process()
        return self._threads.submit(lambda: erasures.list_all(self._link))

    def wait(self) -> None:
        """Blocks until the session is closed or Ctrl-C is pressed. Raises the error that has ended the session, if any."""
        if running_loop():
            raise RuntimeError("`await hub.wait_closed()`: waiting here would block the event loop")
        with contextlib.suppress(KeyboardInterrupt):
            # On Windows, Ctrl-C does not interrupt a wait: the signal's handler runs only when the wait has ended.
            while self._session.thread.is_alive():
                self._session.thread.join(SIGNAL_CHECK_S)
        self.close()
        if self._link.error:
            raise self._link.error

    async def wait_closed(self) -> None:
        """The asyncio version of `wait`. Cancelling it closes the session."""
        try:
            await self._session.closed
        finally:
            self.close()

    def close(self, grace_s: float | None = None) -> None:
        """Stops taking tasks, and ends the session when the handlers have finished, or after `grace_s`.

        Remaining tasks are requeued, and their handlers have five seconds to react to `job.aborted`. It is also called
        at exit. On an event loop it returns at once, because blocking would stop async handlers.

        `grace_s` defaults to 10 or, if the session is closing already, to the rest of that grace period.
        """
        if grace_s is not None:
            checked_seconds(grace_s, "grace_s")
        cancel_close_at_exit(self.close)
        self._session.close(grace_s)

    def _change(self, what: str, call: Callable[[], Value]) -> HubFuture[Value]:
        """Makes a call that the program need not wait for: a failure is logged, and `close` lets the call finish."""
        self._link.check_process()
        future = self._threads.submit(call)
        future.add_done_callback(partial(log_failure, what))
        self._session.finish_before_close(future)
        return future

    def _prepare(
        self,
        handler: Callable[[Any, Job], object],
        input: Schema | None = None,
        output: Schema | None = None,
        contract: Contract[Any, Any] | None = None,
    ) -> PreparedHandler:
        """Checks a handler, and wraps it for a worker."""
        self._link.check_process()
        if is_async(handler):
            self._sender.loop = running_loop()
            if not self._sender.loop:
                raise RuntimeError("an async handler runs on the event loop: call `work` in a coroutine")
        return typed(handler, input, output, contract)

    def _read_results(self, requester: str, handler: Callable[[Result, Job], object], window: int) -> Worker:
        attach = session_pb2.Attach(mailbox=f"reply:{requester}", window=window, agent=requester)
        return self._workers.attach(self._prepare(handler), attach)

    def _read_replies(self) -> None:
        answered = self._sender.requester.answered
        self._replies = self._read_results(
            self._agent, lambda result, job: answered(result, job.attempt), RESULTS_WINDOW
        )

    def _deliver(self, delivery: session_pb2.Delivery) -> None:
        worker = self._workers.by_attachment[delivery.attachment]
        if worker is self._replies and self._sender.requester.complete_at_once(delivery.result):
            self._session.complete(delivery.lease)
        else:
            worker.deliver(delivery, self._session.hold(delivery.lease))

    def _stop_workers(self) -> None:
        for worker in list(self._workers.by_attachment.values()):
            if worker is not self._replies:
                worker.stop()
