"""Decides whether the error of a hook is final. A guardrail that is retried may pass what it has refused."""

import dis
import json
import time
import traceback
from collections.abc import Callable

from agenthub._steps.notes import NOTE, Note
from agenthub._steps.service_errors import diagnose, has_outage_class
from agenthub._tasks.failures import chain_of
from agenthub._tasks.step_errors import failure_of
from agenthub._workers.job import Job
from agenthub.frameworks._shared.database_errors import is_transient_database_error
from agenthub.frameworks._shared.options import HookErrorsOption
from agenthub.frameworks._shared.refusals import is_signal, run_of, warn
from agenthub.frameworks._shared.steps import IsPermanent, next_step_id

IsOwn = Callable[[Exception, list[str]], bool]
"""Whether the hook's own module has raised the error. Gets the modules of the traceback, from the outermost."""

# The member of a failed step's note that marks a possible refusal.
RETRIED = "retried"


def is_refusal(job: Job, option: HookErrorsOption, is_own: IsOwn, error: Exception) -> bool:
    """Whether the error of a hook is final."""
    if (option or run_of(job).defaults.hook_errors) == "final":
        return may_be_refusal(error)
    return is_inferred_refusal(error, is_own)


def may_be_refusal(error: Exception) -> bool:
    """The rule of "final". The text of the error does not count, because it may quote the user."""
    is_transient = any(has_outage_class(each) or is_transient_database_error(each) for each in chain_of(error))
    return is_from_program(error) and not is_transient


def is_from_program(error: Exception) -> bool:
    """The errors of steps and of the SDK have their own rules."""
    is_known = any(failure_of(each) or type(each).__module__.startswith("agenthub.") for each in chain_of(error))
    return not (is_known or is_signal(error))


def is_inferred_refusal(error: Exception, is_own: IsOwn) -> bool:
    """The rule of "inferred", which only remains because it is the released default."""
    last = error.__traceback__
    while last and last.tb_next:
        last = last.tb_next
    # A client that is written in C, such as sqlite3, adds no frame.
    if not last or dis.opname[last.tb_frame.f_code.co_code[last.tb_lasti]] != "RAISE_VARARGS":
        return False
    if error.__cause__ is not None or is_signal(error) or is_outage(error) or is_outage(error.__context__):
        return False
    return is_own(error, [frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_tb(error.__traceback__)])


def is_outage(error: BaseException | None) -> bool:
    return error is not None and not failure_of(error) and diagnose(error, time.time()).kind == "outage"


class GuardStep:
    """Marks the record of an error that may be a refusal, but is retried. Any worker may run the next try."""

    def __init__(self, job: Job, name: str, key: str, is_permanent: IsPermanent = None) -> None:
        self._job, self._name, self._is_permanent = job, name, is_permanent
        tries = run_of(job).journal.tries.get(next_step_id(job, name, key))
        fields = json.loads(tries.error.fields) if tries and tries.error and tries.error.fields else {}
        self._is_retried = RETRIED in fields.get(NOTE, {})

    def is_permanent(self, error: Exception) -> bool:
        is_final = bool(self._is_permanent and self._is_permanent(error))
        self._is_retried |= not is_final and may_be_refusal(error)
        return is_final

    def note(self) -> Note:
        return {RETRIED: True} if self._is_retried else {}

    def passed(self) -> None:
        if self._is_retried:
            warn_of_retried_hook(self._job, self._name)


def warn_of_retried_hook(job: Job, name: str) -> None:
    advice = 'if the error was a refusal, pass hook_errors="final" to the adapter'
    warn(job, "discarded", f"the error of a hook ({name}) was retried, so the hook has decided again: {advice}")
