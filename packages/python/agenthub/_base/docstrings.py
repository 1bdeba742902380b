"""Reads the docstring of a handler."""

import functools
import inspect


def docstring_of(function: object) -> str | None:
    """None for a callable object, whose docstring describes its class."""
    # Newer versions of Python count a `partial` as a routine.
    is_function = inspect.isroutine(function) and not isinstance(function, functools.partial)
    return inspect.getdoc(function) if is_function else None
