"""Lets the SDK's retry logic inspect a recorded error whose attributes could not all be stored.

A read of such an attribute holds the task. The SDK reads `response` and `body` of every error of a model, but only uses
the types that it knows. So inside the runner, only the use of the value holds the task.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from agenthub._tasks.failures import chain_of
from agenthub.frameworks._shared.error_forms import Missing


class StandIn:
    """`read` reports the missing attribute, and returns None."""

    def __init__(self, read: Callable[[], Any]) -> None:
        self._read = read

    def __getattr__(self, name: str) -> Any:
        return getattr(self._read(), name)

    def __getitem__(self, key: object) -> Any:
        return self._read()[key]

    def __bool__(self) -> bool:
        return bool(self._read())

    def __len__(self) -> int:
        return len(self._read())

    def __eq__(self, other: object) -> bool:
        return bool(self._read() == other)

    def __hash__(self) -> int:
        return hash(self._read())

    def __repr__(self) -> str:
        return repr(self._read())


def add_stand_ins(error: BaseException) -> None:
    for each in chain_of(error):
        for kind in type(each).__mro__:
            for name, member in vars(kind).items():
                if isinstance(member, Missing):
                    vars(each).setdefault(name, StandIn(partial(member.__get__, each, kind)))


def remove_stand_ins(error: BaseException) -> None:
    for each in chain_of(error):
        for name, value in list(vars(each).items()):
            if isinstance(value, StandIn):
                del vars(each)[name]
