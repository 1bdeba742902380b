"""Requeues the parents of a closing worker that would use up the grace period.

A sub-task waits for an answer, sleeps, or has no worker because the hub has stopped taking tasks.
"""

import itertools
import time
from collections.abc import Callable

from agenthub._base.errors import HubError
from agenthub._base.grace_period import GracePeriod
from agenthub._base.logs import log
from agenthub._connection.session import Session
from agenthub._workers.running_job import RunningJob
from agenthub._workers.steps.call import Call
from agenthub.v1 import broker_pb2

# The range of the pause between two rounds of lookups, in seconds.
MIN_PAUSE_S = 0.1
MAX_PAUSE_S = 1
# How many sub-tasks of one parent are looked up in a round. The next round continues with the others.
LOOKUPS_PER_ROUND = 8


def requeue_stranded(session: Session, grace: GracePeriod, waiting_jobs: Callable[[], list[RunningJob] | None]) -> None:
    """Blocks until `waiting_jobs`, which is called with the lock held, returns None."""
    pause_s = MIN_PAUSE_S
    for start in itertools.count(0, LOOKUPS_PER_ROUND):
        if session.link.terminated.wait(pause_s):
            return
        pause_s = min(2 * pause_s, MAX_PAUSE_S)
        with session.lock:
            jobs = waiting_jobs()
        if jobs is None:
            return
        for job in jobs:
            check_parent(session, grace, job, start)


def check_parent(session: Session, grace: GracePeriod, job: RunningJob, start: int) -> None:
    with session.lock:
        # The newest sub-tasks are the least likely to have started.
        requests = job.awaited_subtasks()[::-1]
    for index in range(min(len(requests), LOOKUPS_PER_ROUND)):
        request = requests[(start + index) % len(requests)]
        mailbox, obstacle = obstacle_of(session, grace, request)
        with session.lock:
            if not obstacle or request not in job.awaited_subtasks():
                continue
            job.requeue()
        log.info("task %s is requeued, because its sub-task in %s %s", job.signal.task_id, mailbox, obstacle)
        return


def obstacle_of(session: Session, grace: GracePeriod, request: Call) -> tuple[str, str]:
    """The mailbox of the sub-task, or of the task that it waits for, and why that can't end in time; otherwise ''."""
    wait = wait_of(session, request.label[1], request.name)
    last = wait.chain[-1] if wait.chain else None
    cause, mailbox = (last.cause, last.mailbox) if last else (wait.cause, request.label[1])
    if cause == broker_pb2.WAIT_CAUSE_NO_WORKER and mailbox in session.served:
        return mailbox, "has no worker anymore"
    if cause == broker_pb2.WAIT_CAUSE_INPUT and not request.needs_worker:
        return mailbox, "waits for an answer"
    if cause == broker_pb2.WAIT_CAUSE_SLEEP and not request.needs_worker:
        sleep = wait_of(session, mailbox, last.task_id) if last else wait
        if sleep.until_ms / 1000 - time.time() > grace.remaining_s(time.monotonic()):
            return mailbox, "sleeps beyond the grace period"
    return mailbox, ""


def wait_of(session: Session, mailbox: str, task_id: str) -> broker_pb2.TaskWait:
    link, query = session.link, broker_pb2.GetTaskRequest(mailbox=mailbox, task_id=task_id, explain=True)
    try:
        wait: broker_pb2.TaskWait = link.call(lambda: link.broker.GetTask, query, retry_s=0).wait
    except (HubError, RuntimeError):  # The next round repeats the lookup, unless the hub has closed.
        return broker_pb2.TaskWait()
    return wait
