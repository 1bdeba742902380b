"""Decides whether the error of a hook is final. A guardrail that is retried may pass what it has refused."""

from agenthub._steps.service_errors import has_outage_class
from agenthub._tasks.failures import chain_of
from agenthub._tasks.step_errors import failure_of
from agenthub.frameworks._shared.database_errors import is_transient_database_error
from agenthub.frameworks._shared.refusals import is_signal


def is_refusal(error: Exception) -> bool:
    """Whether the error of a hook is final. Its text does not count, because it may quote the user."""
    is_transient = any(has_outage_class(each) or is_transient_database_error(each) for each in chain_of(error))
    return is_from_program(error) and not is_transient


def is_from_program(error: Exception) -> bool:
    """The errors of steps and of the SDK have their own rules."""
    is_known = any(failure_of(each) or type(each).__module__.startswith("agenthub.") for each in chain_of(error))
    return not (is_known or is_signal(error))
