"""Warns about waits that don't end until someone acts, such as a wait for a mailbox whose name is wrong."""

import contextlib
from functools import partial

import grpc

from agenthub._base.logs import log
from agenthub._base.polling import Polled, Poller
from agenthub._connection.link import Link
from agenthub.v1 import broker_pb2

CAUSES = {
    broker_pb2.WAIT_CAUSE_NO_WORKER: "there is no worker for {}",
    broker_pb2.WAIT_CAUSE_TYPE: "no worker of {} accepts its type",
    broker_pb2.WAIT_CAUSE_PAUSED: "{} is paused",
    broker_pb2.WAIT_CAUSE_INPUT: "{} has asked a question, which needs `answer` or the request option `on_question`",
    broker_pb2.WAIT_CAUSE_OLD_WORKERS: "the workers of {} have an SDK that is too old for steps",
}
SUBTASK_QUESTION = "a sub-task of {} has asked a question, which needs `answer` or the request option `on_question`"


class WaitWarnings:
    """Logs each cause once for each mailbox. Thread-safe."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._poller = Poller()
        self._warned: set[str] = set()

    def report(self, caller: str, mailbox: str, task: broker_pb2.TaskView, answers_questions: bool = False) -> None:
        """Warns if the task can't continue by itself. With `answers_questions`, a question is no reason to warn."""
        if answers_questions and task.waits_for == broker_pb2.WAIT_CAUSE_INPUT:
            return
        cause = SUBTASK_QUESTION if task.subtask_questions and not answers_questions else CAUSES.get(task.waits_for)
        if not cause:
            return
        why = cause.format(mailbox)
        with self._link.lock:
            if why in self._warned:
                return
            self._warned.add(why)
        log.warning("a %s for task %s is waiting, because %s", caller, task.id, why)

    def check_stream(self, mailbox: str, task_id: str) -> None:
        """Looks up the task of an idle stream in the background, and reports it."""
        self._poller.add(partial(self._look_up, broker_pb2.GetTaskRequest(mailbox=mailbox, task_id=task_id)))

    def _look_up(self, query: broker_pb2.GetTaskRequest) -> Polled:
        # The stream itself reports a lost connection or a refusal.
        with contextlib.suppress(grpc.RpcError, ValueError):
            found = self._link.broker.GetTask(query, metadata=self._link.metadata, timeout=10)
            self.report("stream", query.mailbox, found.task)
        return Polled.FINISHED
