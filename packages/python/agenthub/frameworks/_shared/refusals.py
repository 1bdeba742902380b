"""How an adapter fails a task, and which errors it must let pass."""

from agenthub._base.errors import HubError, StepMisuse
from agenthub._tasks.failures import chain_of, classify, is_suspension, lacks_budget
from agenthub._tasks.messages import TaskFailedError
from agenthub._tasks.step_errors import StepError
from agenthub._workers.current import running_job
from agenthub._workers.job import Job
from agenthub._workers.steps.run import Run


def run_of(job: Job) -> Run:
    return job._open_run()  # noqa: SLF001 - not public, so not a method.


def began_in_version_1(job: Job) -> bool:
    """Such a journal has other names and keys for some steps, and no steps for most hooks. All its runs keep those."""
    return run_of(job).recorder.began_in_version_1


def refuse(job: Job, message: str) -> StepMisuse:
    """Returns an error that fails the task even if the program or the framework catches it."""
    return run_of(job).fail(message)


def needs_higher_budget(error: BaseException) -> bool:
    """A replay with a higher budget continues a sub-task only if the agent has not gone on without it."""
    return isinstance(error, HubError | StepError | TaskFailedError) and lacks_budget(error)


def is_signal(error: BaseException) -> bool:
    """Whether the exception is meant for the worker, so that it must not become a text for the model."""
    refusals = run_of(job).calls.refusals if (job := running_job()) else ()
    is_refusal = any(
        isinstance(each, StepMisuse) or each in refusals or needs_higher_budget(each) for each in chain_of(error)
    )
    return is_refusal or is_suspension(error) or classify(error).retry_later_ms > 0
