"""Lists the steps of a task, and ends its sleep."""

import time

from agenthub._connection.link import Link
from agenthub._steps.listing import StepInfo, StepList
from agenthub.v1 import broker_pb2


def list_steps(link: Link, query: broker_pb2.ReadJournalRequest) -> list[StepInfo]:
    """Reads all events that the task has now."""
    listed = StepList()
    while (page := link.call(lambda: link.broker.ReadJournal, query)).events:
        for number, event in enumerate(page.events, page.first_number):
            listed.add(number, event)
        if page.events[-1].HasField("end"):
            break
        query.after = page.first_number + len(page.events) - 1
    return listed.steps(time.time() * 1000)


def wake(link: Link, request: broker_pb2.WakeTaskRequest) -> None:
    link.call(lambda: link.broker.WakeTask, request)
