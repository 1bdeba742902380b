"""Checks the serial, fairness and affinity keys of a task."""

from typing import get_args

from agenthub._base.enums import BusyPolicy
from agenthub.v1 import task_pb2

MAX_FAIRNESS_WEIGHT = 1000


def busy_policy_name(policy: object) -> str:
    """The policy as task.proto names it. Raises ValueError for an unknown one."""
    if policy not in get_args(BusyPolicy):
        raise ValueError(f"expected one of {', '.join(get_args(BusyPolicy))}")
    return f"BUSY_POLICY_{policy}".upper()


def check_fairness_weight(weight: object) -> None:
    """Raises ValueError unless the weight is in range. 0 stands for the default, as in a delivered task."""
    if isinstance(weight, bool) or not isinstance(weight, int) or not 0 <= weight <= MAX_FAIRNESS_WEIGHT:
        raise ValueError(f"expected an integer from 1 to {MAX_FAIRNESS_WEIGHT}")


def check_required_keys(task: task_pb2.Task) -> None:
    """Raises ValueError if an option lacks the key that it applies to."""
    if task.if_busy and not task.serial_key:
        raise ValueError("if_busy needs a serial_key")
    if task.fairness_weight and not task.fairness_key:
        raise ValueError("fairness_weight needs a fairness_key")
