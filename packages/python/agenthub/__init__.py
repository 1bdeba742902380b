"""The Python SDK of AgentHub, a message broker for AI agents.

`Hub` is the entry point. The other exports are its arguments, return values and exceptions.
"""

from agenthub.browse import AgentInfo, Listing, TaskInfo
from agenthub.errors import HubError, PermanentError, RetryLater, TaskFailedError
from agenthub.futures import Answer
from agenthub.handling import Job
from agenthub.hub import Hub
from agenthub.messages import Message, Repeat, TaskFields, task
from agenthub.publishing import PublishAck
from agenthub.request import Request
from agenthub.watch import Watch
from agenthub.worker import Worker

__all__ = [
    "AgentInfo",
    "Answer",
    "Hub",
    "HubError",
    "Job",
    "Listing",
    "Message",
    "PermanentError",
    "PublishAck",
    "Repeat",
    "Request",
    "RetryLater",
    "TaskFailedError",
    "TaskFields",
    "TaskInfo",
    "Watch",
    "Worker",
    "task",
]
