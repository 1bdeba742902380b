"""The Python SDK of AgentHub, a message broker for AI agents.

`App` holds the handlers of a program, and `Hub` is a connection. The other exports are their arguments, return values
and exceptions. The public modules are `agenthub.chat`, `agenthub.frameworks`, `agenthub.testing`, and `agenthub.v1`
with the generated protobuf code.

PYTEST_DONT_REWRITE: otherwise pytest warns if this package was imported before the plugin of its distribution.
"""

from agenthub._app.app import App
from agenthub._base.enums import BusyPolicy, CancelOutcome, Outcome, Priority, TaskState, WaitCause
from agenthub._base.errors import HubError, InvalidResultError, LargePayloadError, PermanentError, RetryLater, Suspended
from agenthub._base.futures import HubFuture
from agenthub._hub import Hub
from agenthub._payloads.payload_reader import PayloadReader
from agenthub._payloads.upload import Upload
from agenthub._queries.browse import AgentInfo, Listing, SearchResults, TaskHold, TaskInfo
from agenthub._queries.cards import Card
from agenthub._queries.controls import Throttle
from agenthub._queries.costs import CostGap, CostGroup, CostReport, CostSum
from agenthub._queries.dead_letters import ReplayResult
from agenthub._queries.erasures import Erasure, ErasureStage
from agenthub._queries.history import HistoryGap, TaskRecord
from agenthub._queries.stream import Stream, TypedStream
from agenthub._queries.trees import TaskTree, TreeTask
from agenthub._queries.watch import Watch
from agenthub._requests.publishing import PublishAck
from agenthub._requests.questions import InputAck
from agenthub._requests.request import Request, TypedRequest
from agenthub._steps.handler_options import OnChange
from agenthub._steps.listing import StepInfo
from agenthub._steps.retry_policy import OUTAGE_RETRY, Retry
from agenthub._tasks.answers import Answered, Input
from agenthub._tasks.content import Content
from agenthub._tasks.contracts import Contract, TypedResult
from agenthub._tasks.events import (
    AskingTask,
    AttemptEvent,
    EarlyInputEvent,
    EndEvent,
    InputEvent,
    OutputEvent,
    ProgressEvent,
    QuestionEvent,
    StepEvent,
    StreamEvent,
    SubtaskQuestionClosedEvent,
    SubtaskQuestionEvent,
    WaitEvent,
)
from agenthub._tasks.fields import Repeat, TaskFields, task
from agenthub._tasks.messages import Message, Progress, Result, Task, TaskEvent, TaskFailedError, TaskParent
from agenthub._tasks.step_errors import AnswerTimeout, ReplayWarning, StepError
from agenthub._workers.current import current_job
from agenthub._workers.job import Job
from agenthub._workers.log_context import LogFilter, is_replaying, log_fields
from agenthub._workers.sync_job import SyncJob
from agenthub._workers.worker import Worker

__all__ = [
    "OUTAGE_RETRY",
    "AgentInfo",
    "AnswerTimeout",
    "Answered",
    "App",
    "AskingTask",
    "AttemptEvent",
    "BusyPolicy",
    "CancelOutcome",
    "Card",
    "Content",
    "Contract",
    "CostGap",
    "CostGroup",
    "CostReport",
    "CostSum",
    "EarlyInputEvent",
    "EndEvent",
    "Erasure",
    "ErasureStage",
    "HistoryGap",
    "Hub",
    "HubError",
    "HubFuture",
    "Input",
    "InputAck",
    "InputEvent",
    "InvalidResultError",
    "Job",
    "LargePayloadError",
    "Listing",
    "LogFilter",
    "Message",
    "OnChange",
    "Outcome",
    "OutputEvent",
    "PayloadReader",
    "PermanentError",
    "Priority",
    "Progress",
    "ProgressEvent",
    "PublishAck",
    "QuestionEvent",
    "Repeat",
    "ReplayResult",
    "ReplayWarning",
    "Request",
    "Result",
    "Retry",
    "RetryLater",
    "SearchResults",
    "StepError",
    "StepEvent",
    "StepInfo",
    "Stream",
    "StreamEvent",
    "SubtaskQuestionClosedEvent",
    "SubtaskQuestionEvent",
    "Suspended",
    "SyncJob",
    "Task",
    "TaskEvent",
    "TaskFailedError",
    "TaskFields",
    "TaskHold",
    "TaskInfo",
    "TaskParent",
    "TaskRecord",
    "TaskState",
    "TaskTree",
    "Throttle",
    "TreeTask",
    "TypedRequest",
    "TypedResult",
    "TypedStream",
    "Upload",
    "WaitCause",
    "WaitEvent",
    "Watch",
    "Worker",
    "current_job",
    "is_replaying",
    "log_fields",
    "task",
]

# Tracebacks, and the error of a failed task, show the public name.
for _error in (
    AnswerTimeout,
    HubError,
    InvalidResultError,
    LargePayloadError,
    PermanentError,
    RetryLater,
    StepError,
    Suspended,
    TaskFailedError,
):
    _error.__module__ = __name__
