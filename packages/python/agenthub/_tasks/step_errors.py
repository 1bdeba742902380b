"""The exceptions that a step or a wait raises in every run of its handler, and the warning if runs may differ."""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from agenthub.v1 import stream_pb2


@dataclass(frozen=True)
class ReplayWarning:
    """A notice about the runs of a task's handler."""

    kind: str
    """`held`, `changed`, `late`, `input` or `unstored`. The tasks of earlier SDKs may have other kinds."""
    message: str
    """What has happened, and what to change."""


def warnings_of(stored: Iterable[stream_pb2.ReplayWarning]) -> tuple[ReplayWarning, ...]:
    return tuple(ReplayWarning(each.kind, each.message) for each in stored)


class StepError(Exception):
    """The function of a step has raised an exception. Later runs of the handler get the same error from the journal.

    In the run that has called the function, `__cause__` is the original exception. In later runs, it is a stand-in with
    the same class name, message and fields, which is an instance of the original class if that name is unambiguous.
    """

    outage_ms: int | None = None
    """Set if a model was unavailable to an adapter: the delay that its provider has asked for, or 0."""
    public_error = ""
    """The message of the function's `PermanentError`, which end users get if this error is not caught."""

    def __init__(
        self,
        step: str,
        type: str,
        message: str,
        permanent: bool = False,
        *,
        fields: dict[str, Any] | None = None,
        final: bool = False,
    ) -> None:
        # Unpickling recreates the exception from these arguments, and then restores its attributes.
        super().__init__(step, type, message, permanent)
        self.fields = fields or {}
        """The public JSON attributes of the original exception. They are also attributes of this one."""
        self.final = final
        """Whether the retries of the step are spent, so that no later attempt runs it again."""
        self.step = step
        """The name of the step."""
        self.type = type
        """The class name of the original exception, such as `ValueError`."""
        self.message = message
        """The message of the original exception."""
        self.permanent = permanent
        """Whether the task is dead-lettered at once if the handler does not catch this error."""

    def __getattr__(self, name: str) -> Any:
        try:
            return vars(self)["fields"][name]
        except KeyError:
            raise AttributeError(f"'StepError' object has no attribute {name!r}") from None

    def __str__(self) -> str:
        return ": ".join(filter(None, (f"the step {self.step!r} has failed", self.type, self.message)))


class AnswerTimeout(Exception):
    """No answer has arrived within the `timeout_s` of `Job.ask` or `Job.receive`.

    Unless the handler catches it, the task fails permanently, because a retry would get the same timeout.
    """


class StepTimeout(TimeoutError):
    """A try of a step has exceeded its `timeout_s`. The handler gets a `StepError` with this type."""


def link_failure(error: BaseException, failure: StepError) -> None:
    """Makes the SDK treat an exception like the error of a step. Unlike a cause, the link survives `raise ... from`."""
    vars(error)["_agenthub_failure"] = failure


def failure_of(error: BaseException) -> StepError | None:
    """The error of a step that the exception is, or that `link_failure` has given it."""
    failure: StepError | None = vars(error).get("_agenthub_failure", error if isinstance(error, StepError) else None)
    return failure


def step_error(name: str, recorded: stream_pb2.StepError) -> StepError:
    try:
        parsed = json.loads(recorded.fields or "{}")
    except (RecursionError, ValueError):
        parsed = None
    fields = parsed if isinstance(parsed, dict) else None
    error = StepError(name, recorded.type, recorded.message, recorded.permanent, fields=fields, final=recorded.final)
    error.public_error = recorded.public_error
    if recorded.HasField("outage_ms"):
        error.outage_ms = recorded.outage_ms
    return error
