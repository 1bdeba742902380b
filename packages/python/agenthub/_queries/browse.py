"""Read-only views of tasks, agents and the history."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Literal, TypeVar, get_args

import grpc

from agenthub._base.enums import Priority, TaskState, WaitCause, enum_name
from agenthub._base.errors import HubError
from agenthub._base.logs import log
from agenthub._connection.link import Link
from agenthub._connection.session import Session
from agenthub._queries.history import HistoryGap, TaskRecord, task_record
from agenthub._tasks.events import QuestionEvent, question_of, subtask_question_of
from agenthub._tasks.fields import Repeat
from agenthub._tasks.messages import Progress, Result, Task
from agenthub._tasks.step_errors import ReplayWarning, warnings_of
from agenthub.v1 import admin_pb2, broker_pb2

T = TypeVar("T")

# How long a search is retried, in seconds. It is short, because a stopped indexer is also reported as UNAVAILABLE.
SEARCH_RETRY_S = 2

ListedState = Literal["queued", "delayed", "running", "suspended", "dead", "succeeded", "cancelled"]
EndedState = Literal["succeeded", "failed", "cancelled", "expired", "delivered"]


@dataclass(frozen=True)
class TaskHold:
    """Why a task is held, and since when, in Unix milliseconds."""

    reason: str
    """Empty unless the caller may read the task's events."""
    since_ms: int


@dataclass(frozen=True)
class TaskInfo:
    """What the broker knows about a task. Times are in Unix milliseconds, and None if there is none."""

    id: str
    mailbox: str
    state: TaskState
    type: str
    requester: str
    priority: Priority
    attempts: int
    max_attempts: int
    accepted_at_ms: int
    not_before_ms: int | None
    deadline_ms: int | None
    session_id: str
    executor: str
    """The agent to which the task is leased, or that made the last attempt of a dead letter."""
    held_since_ms: int | None
    waits_for: WaitCause | None
    repeat: Repeat | None
    dead_reason: str
    dead_error: str
    dead_stack: str
    dead_at_ms: int | None
    payload_bytes: int
    shard: int
    progress: Progress | None
    task: Task | None
    """The task itself, if `include_task` was set."""
    result: Result | None
    """The result, if `include_result` was set and the result is kept."""
    question: QuestionEvent | None = None
    """The question of a suspended task. Its content is empty unless the caller may read the task's events."""
    record: TaskRecord | None = None
    """The record of an ended task, if `include_history` was set and the history has the task."""
    serial_key: str = ""
    fairness_key: str = ""
    has_steps: bool = False
    """Whether the task is unfinished or a dead letter, and has steps."""
    subtask_questions: tuple[QuestionEvent, ...] = ()
    """For the root of a tree, from `get_task`: the open questions of its descendants, oldest first."""
    replay_warnings: tuple[ReplayWarning, ...] = ()
    """Why runs of its handler may differ. For a task that has ended, they need `include_history`."""
    hold: TaskHold | None = None
    """Set while the task is held, because its handler does not repeat its earlier calls."""
    erased: bool = False
    """Whether an erasure has deleted the data of the task."""


@dataclass(frozen=True)
class AgentInfo:
    """One attachment of an agent to a mailbox."""

    agent: str
    mailbox: str
    types: tuple[str, ...]
    """The task types that it accepts. Empty means all."""
    listener: bool
    window: int
    """How many tasks it takes at a time."""
    in_flight: int
    connected: bool
    session_id: str
    client: str
    peer: str
    attached_at_ms: int


class Listing(Iterator[T], AsyncIterator[T]):
    """An iterator for `for` and `async for` that loads a page when the previous one has been read."""

    def __init__(self, load: Callable[[str], tuple[Iterable[T], str]]) -> None:
        self._load = load
        self._items: deque[T] = deque()
        # None after the last page.
        self._token: str | None = ""

    def __next__(self) -> T:
        if not self._fill():
            raise StopIteration
        return self._items.popleft()

    async def __anext__(self) -> T:
        if not self._items and not await asyncio.to_thread(self._fill):
            raise StopAsyncIteration
        return self._items.popleft()

    def _fill(self) -> bool:
        while not self._items and self._token is not None:
            items, token = self._load(self._token)
            self._items.extend(items)
            self._token = token or None
        return bool(self._items)


class SearchResults(Listing[TaskRecord]):
    """The ended tasks that match a search, newest first."""

    def __init__(self, session: Session, query: broker_pb2.SearchTasksRequest) -> None:
        super().__init__(self._search)
        self.gaps: list[HistoryGap] = []
        """The periods in which tasks may be missing, according to the pages that were loaded so far."""
        self.partly_searched = 0
        """How many tasks the pages so far left out although they may contain `text`, because their payload or result is
        longer than 16 KiB, uploaded, or not stored."""
        self._link = session.link
        self._query = query

    def _search(self, token: str) -> tuple[Iterable[TaskRecord], str]:
        self._query.page_token = token
        link = self._link
        page = link.call(lambda: link.broker.SearchTasks, self._query, retry_s=SEARCH_RETRY_S)
        self.partly_searched += page.partly_searched
        # Several pages may report the same gap, and a gap that is still open grows.
        ends = {gap.since_ms: gap.until_ms for gap in (*self.gaps, *page.gaps)}
        self.gaps = [HistoryGap(since_ms, until_ms) for since_ms, until_ms in sorted(ends.items())]
        return [task_record(link, each) for each in page.records], page.next_page_token


def get_task(link: Link, query: broker_pb2.GetTaskRequest) -> TaskInfo | None:
    """The task, or None if the broker does not know it."""
    try:
        found = link.call(lambda: link.broker.GetTask, query)
    except HubError as error:
        if error.code == grpc.StatusCode.NOT_FOUND:
            return None
        raise
    result = Result(found.result, link) if found.HasField("result") else None
    return task_info(link, found.task, result, task_record(link, found.record) if found.HasField("record") else None)


def list_tasks(link: Link, query: broker_pb2.ListTasksRequest) -> Listing[TaskInfo]:
    """All pages of the query."""

    def load(token: str) -> tuple[Iterable[TaskInfo], str]:
        query.page_token = token
        page = link.call(lambda: link.broker.ListTasks, query)
        if page.missing_pools:
            log.warning("some tasks are not listed, because these pools have no broker: %s", page.missing_pools)
        # A broker of the previous release ignores this filter.
        views = (each for each in page.tasks if query.fairness_key in ("", each.fairness_key))
        return [task_info(link, each) for each in views], page.next_page_token

    return Listing(load)


def list_agents(link: Link, query: admin_pb2.ListAgentsRequest) -> Listing[AgentInfo]:
    """All pages of the query."""

    def load(token: str) -> tuple[Iterable[AgentInfo], str]:
        query.page_token = token
        page = link.call(lambda: link.admin.ListAgents, query)
        return map(agent_info, page.agents), page.next_page_token

    return Listing(load)


def state_names(states: Iterable[str], expected: Iterable[str] = get_args(ListedState)) -> list[str]:
    """The states as broker.proto names them. Raises ValueError for an unknown one."""
    names = [f"TASK_STATE_{state}".upper() for state in states] if isinstance(states, Iterable) else None
    if names is None or not set(names).issubset(broker_pb2.TaskState.keys()):
        raise ValueError(f"states must be a list of {', '.join(expected)}, not {states!r}")
    return names


def task_info(
    link: Link, view: broker_pb2.TaskView, result: Result | None = None, record: TaskRecord | None = None
) -> TaskInfo:
    repeat = Repeat(cron=view.repeat.cron, time_zone=view.repeat.time_zone or "UTC")
    return TaskInfo(
        id=view.id,
        mailbox=view.mailbox,
        state=enum_name(view, "state"),
        type=view.type,
        requester=view.requester,
        priority=enum_name(view, "priority") if view.priority else "medium",
        attempts=view.attempts,
        max_attempts=view.max_attempts,
        accepted_at_ms=view.accepted_at_ms,
        not_before_ms=view.not_before_ms or None,
        deadline_ms=view.deadline_ms or None,
        session_id=view.session_id,
        executor=view.executor,
        held_since_ms=view.held_since_ms or None,
        waits_for=enum_name(view, "waits_for") if view.waits_for else None,
        repeat=repeat if view.HasField("repeat") else None,
        dead_reason=view.dead_reason,
        dead_error=view.dead_error,
        dead_stack=view.dead_stack,
        dead_at_ms=view.dead_at_ms or None,
        payload_bytes=view.payload_bytes,
        shard=view.shard,
        progress=Progress(view.progress) if view.HasField("progress") else None,
        task=Task(view.task, link) if view.HasField("task") else None,
        result=result,
        question=question_of(view.question_number, view.question) if view.question_number else None,
        record=record,
        serial_key=view.serial_key,
        fairness_key=view.fairness_key,
        has_steps=view.has_steps,
        erased=view.erased,
        subtask_questions=tuple(subtask_question_of(each.number, each.question) for each in view.subtask_questions),
        replay_warnings=warnings_of(view.replay_warnings) or (record.replay_warnings if record else ()),
        hold=TaskHold(view.hold.reason, view.hold.since_ms) if view.HasField("hold") else None,
    )


def agent_info(view: admin_pb2.AgentView) -> AgentInfo:
    return AgentInfo(
        agent=view.agent,
        mailbox=view.mailbox,
        types=tuple(view.types),
        listener=view.listener,
        window=view.window,
        in_flight=view.in_flight,
        connected=view.connected,
        session_id=view.session_id,
        client=view.client,
        peer=view.peer,
        attached_at_ms=view.attached_at_ms,
    )
