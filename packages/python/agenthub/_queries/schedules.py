"""Runs a schedule on demand."""

from agenthub._connection.link import Link
from agenthub.v1 import broker_pb2


def run(link: Link, request: broker_pb2.RunScheduleRequest) -> str:
    """Returns the id of the scheduled task. Does not retry, because that could create a second task."""
    return str(link.call(lambda: link.broker.RunSchedule, request, retry_s=0).id)
