"""Tells a program's logging which task and step a line belongs to."""

import logging

from agenthub._base.logs import printable
from agenthub._workers.current import running_job
from agenthub._workers.running_job import RunningJob

NO_FIELDS = dict.fromkeys(("task", "mailbox", "attempt", "step", "task_context"), "")


def log_fields() -> dict[str, str | int]:
    """The `task` id, `mailbox` and `attempt` of the caller, and the name of its innermost `step`, if any.

    Empty outside a handler. For a thread that a handler starts, use `Job.bind`.
    """
    job = running_job()
    return job.log_fields if isinstance(job, RunningJob) else {}


def is_replaying() -> bool:
    """Whether the journal shows that an earlier run of the handler has passed this point. Always False inside a step.

    Use it only for logs: code for which it is False may still run twice.
    """
    job = running_job()
    return isinstance(job, RunningJob) and job.is_replaying


class LogFilter(logging.Filter):
    """For a `logging.Handler`: adds `log_fields` to each record, and all of them as one text in `task_context`.

    A missing field is "", and an attribute that the record already has stays. The filter leaves out the lines below
    WARNING that a replay repeats, unless `keep_replayed` is set.
    """

    def __init__(self, *, keep_replayed: bool = False) -> None:
        super().__init__()
        self._keep_replayed = keep_replayed

    def filter(self, record: logging.LogRecord) -> bool:
        fields = {
            name: printable(value).replace("\n", "\\n") if isinstance(value, str) else value
            for name, value in log_fields().items()
        }
        if fields:
            fields["task_context"] = " [" + " ".join(f"{name}={value}" for name, value in fields.items()) + "]"
        for name, value in (NO_FIELDS | fields).items():
            vars(record).setdefault(name, value)
        return self._keep_replayed or record.levelno >= logging.WARNING or not is_replaying()
