"""AgentHub: agents that send each other tasks, through a broker that loses none of them.

`Hub` connects. Everything else here is what it gives, takes or raises.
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
