"""The view of a task and its descendants."""

from dataclasses import dataclass

import grpc

from agenthub._base.enums import TaskState, WaitCause, enum_name
from agenthub._base.errors import HubError
from agenthub._connection.link import Link
from agenthub.v1 import broker_pb2


@dataclass(frozen=True)
class TreeTask:
    """A task in a `TaskTree`. Times are in Unix milliseconds, and None if there is none."""

    depth: int
    """0 for the requested task, 1 for its children, and so on."""
    mailbox: str
    id: str
    type: str
    state: TaskState
    waits_for: WaitCause | None
    detached: bool
    """Whether it is the root of its own sub-tasks, which are listed only if it is the requested task."""
    accepted_at_ms: int | None
    started_at_ms: int | None
    """The time of its last delivery."""
    finished_at_ms: int | None
    cost: int
    cost_reported: bool
    """Whether a worker has reported `cost`. Otherwise it is the estimate."""
    total_cost: int
    """The cost of the task and its descendants."""
    key: str = ""
    """The first 256 bytes of the option `key` of a sub-task, if it has one."""


@dataclass(frozen=True)
class TaskTree:
    """A task and its descendants."""

    tasks: tuple[TreeTask, ...]
    """In depth-first order, starting with the requested task. Siblings are in order of creation."""
    budget: int
    """The budget of the requested task. 0 means none."""


def get_task_tree(link: Link, query: broker_pb2.GetTaskTreeRequest) -> TaskTree | None:
    """The tree, or None if the broker does not know the task."""
    try:
        found = link.call(lambda: link.broker.GetTaskTree, query)
    except HubError as error:
        if error.code == grpc.StatusCode.NOT_FOUND:
            return None
        raise
    return TaskTree(tuple(map(tree_task, found.tasks)), found.budget)


def tree_task(view: broker_pb2.TreeTask) -> TreeTask:
    return TreeTask(
        depth=view.depth,
        mailbox=view.mailbox,
        id=view.id,
        type=view.type,
        state=enum_name(view, "state"),
        waits_for=enum_name(view, "waits_for") if view.waits_for else None,
        detached=view.detached,
        accepted_at_ms=view.accepted_at_ms or None,
        started_at_ms=view.started_at_ms or None,
        finished_at_ms=view.finished_at_ms or None,
        cost=view.cost,
        cost_reported=view.cost_reported,
        total_cost=view.total_cost,
        key=view.key,
    )
