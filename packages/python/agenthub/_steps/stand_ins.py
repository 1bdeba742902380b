"""Rebuilds the cause of a recorded error, so that `isinstance` decides as in the run that has raised it."""

import builtins
import contextlib
import traceback
from typing import Any

from agenthub._steps.classes import DERIVED, subclasses
from agenthub._tasks.messages import TaskFailedError
from agenthub._tasks.step_errors import StepError

# These classes don't work without attributes that the journal lacks.
INCOMPLETE = BaseExceptionGroup, StepError, SyntaxError, TaskFailedError

CLASSES: dict[str, type[Exception]] = {}


def stand_in_for(error: StepError) -> Exception:
    """Imports nothing, and calls no `__init__`, whose parameters are unknown."""
    if (base := class_named(error.type)) and not issubclass(base, INCOMPLETE):
        with contextlib.suppress(Exception):
            stand_in = instance_of(base, error)
            # A class may need more attributes even to be logged.
            traceback.format_exception_only(stand_in)
            return stand_in
    return instance_of(Exception, error)


def instance_of(base: type[Exception], error: StepError) -> Exception:
    """A subclass has the fields, because the class itself may compute them and its text from other attributes."""
    members = {name: value for name, value in error.fields.items() if not name.startswith("_")}
    kind = derived_class(error.type.replace("\0", ""), (base,), error.message, members)
    instance: Exception = kind.__new__(kind, error.message)
    return instance


def derived_class(name: str, bases: tuple[type, ...], text: str, members: dict[str, Any]) -> Any:
    """A class for one error, whose `str` is the text."""
    return type(name, bases, members | {DERIVED: True, "__str__": lambda _: text})


def class_named(name: str) -> type[Exception] | None:
    """The built-in class with the name, or else the only loaded one."""
    if name not in CLASSES:
        found = {each for each in subclasses(Exception) if each.__name__ == name}
        if len(found := found & {getattr(builtins, name, None)} or found) == 1:
            CLASSES[name] = found.pop()
    return CLASSES.get(name)
