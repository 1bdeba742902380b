"""The records of ended tasks."""

from dataclasses import dataclass

from agenthub._connection.link import Link
from agenthub._tasks.messages import Result, Task
from agenthub._tasks.step_errors import ReplayWarning, warnings_of
from agenthub.v1 import stream_pb2


@dataclass(frozen=True)
class TaskRecord:
    """An ended task, as the history stores it. Times are in Unix milliseconds."""

    task: Task
    """Its payload is truncated if its `size` is less than `payload_bytes`."""
    result: Result
    """Has the outcome, the executor, the attempts and the error. Its payload is truncated like that of the task."""
    accepted_at_ms: int
    started_at_ms: int | None
    """When the last worker received the task; None if the task was not leased when it ended."""
    finished_at_ms: int
    payload_bytes: int
    result_bytes: int
    event_count: int
    """The number of events before the end."""
    replay_warnings: tuple[ReplayWarning, ...] = ()
    reported_cost: int | None = None
    """What its attempts have reported, without its sub-tasks; None without a report. `task.cost` is the estimate."""


@dataclass(frozen=True, order=True)
class HistoryGap:
    """A period in which the search index lacks tasks, in Unix milliseconds."""

    since_ms: int
    until_ms: int


def task_record(link: Link, record: stream_pb2.TaskRecord) -> TaskRecord:
    return TaskRecord(
        task=Task(record.task, link),
        result=Result(record.result, link),
        accepted_at_ms=record.accepted_at_ms,
        started_at_ms=record.started_at_ms or None,
        finished_at_ms=record.result.finished_at_ms,
        payload_bytes=record.payload_bytes,
        result_bytes=record.result_bytes,
        event_count=record.event_count,
        replay_warnings=warnings_of(record.replay_warnings),
        reported_cost=record.reported_cost if record.HasField("reported_cost") else None,
    )
