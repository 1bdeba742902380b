"""Notices the calls of one scope that a later run may not repeat in the same way."""

import threading

from agenthub._steps import warnings
from agenthub._steps.order import Order
from agenthub._workers.steps.branches import Branch
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.recorder import Recorder


class Checks:
    """Call all methods with the lock of the session held."""

    def __init__(self, recorder: Recorder, order: Order[Call]) -> None:
        self._recorder = recorder
        self._order = order
        # By name: the steps without a key, each with the branch that has given it its number.
        self._steps: dict[str, list[tuple[Call, Branch]]] = {}
        # By name: the receives, each with the number of outcomes before it.
        self._receives: dict[str, list[tuple[Call, int]]] = {}

    def step_without_key(self, call: Call, numbered_in: Branch) -> None:
        steps = self._steps.setdefault(call.name, [])
        while steps and steps[-1][0].id not in self._order.pending:
            steps.pop()
        if steps and steps[-1][1] is not numbered_in:
            other = steps[-1][0]
            has_gap = call.burst != other.burst and (call.follows_io or other.follows_io)
            if has_gap or isinstance(numbered_in, threading.Thread):
                self._recorder.warn(warnings.missing_keys(call.name))
        steps.append((call, numbered_in))

    def receive(self, call: Call, position: int) -> None:
        """`position` is the number of outcomes before the call."""
        receives = self._receives.setdefault(call.name, [])
        while receives and receives[-1][0].id not in self._order.pending:
            receives.pop()
        if receives and receives[-1][1] < position and call.has_started:
            self._recorder.warn(warnings.second_receive(call.name))
        receives.append((call, position))
