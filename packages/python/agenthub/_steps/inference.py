"""Finds the type of a step's result in the return annotation of its function."""

import functools
import inspect
import types
import typing
from collections import abc
from typing import Any

# For the annotation of a function that returns something to await or to iterate: the position of the result's type.
RESULT_ARGUMENT: dict[object, int] = {abc.Awaitable: 0, abc.Coroutine: 2, abc.Generator: 2}
# The types that JSON or `Content` returns unchanged, and those of streams, which have no result.
PLAIN = None, type(None), Any, object, bool, int, float, str, bytes, list, dict
STREAMS = abc.Iterator, abc.AsyncIterator, abc.AsyncIterable, abc.AsyncGenerator


def result_type_of(function: object) -> Any:
    """The annotated type, or None if there is none, if it can't be resolved, or if its values need no conversion."""
    while isinstance(function, functools.partial):
        function = function.func
    try:
        annotation = function.__annotations__.get("return")
    except (AttributeError, NameError):
        return None
    if is_plain(annotation):
        return None
    if has_strings(annotation):
        annotation = resolved(annotation, function)
    annotation = result_within(annotation, function)
    return None if is_plain(annotation) else annotation


def result_within(annotation: Any, function: object) -> Any:
    """The type of the result within a return annotation, such as `Awaitable[Plan]`. None for a stream."""
    if (position := RESULT_ARGUMENT.get(typing.get_origin(annotation))) is not None:
        arguments = typing.get_args(annotation)
        return arguments[position] if position < len(arguments) else None
    if inspect.isgeneratorfunction(function) or (typing.get_origin(annotation) or annotation) in STREAMS:
        return None
    return annotation


def is_plain(annotation: Any) -> bool:
    if annotation in PLAIN:
        return True
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is None:
        return isinstance(annotation, typing.TypeVar)
    if origin is typing.Literal:
        return all(type(choice) in PLAIN for choice in arguments)
    if origin is dict and arguments and arguments[0] not in (str, Any):
        return False
    return origin in (list, dict, typing.Union, types.UnionType) and all(map(is_plain, arguments))


def has_strings(annotation: Any) -> bool:
    return isinstance(annotation, (str, typing.ForwardRef)) or any(map(has_strings, typing.get_args(annotation)))


def resolved(annotation: Any, function: Any) -> Any:
    """None if a name is local, or is imported only for type checkers."""
    holder = types.SimpleNamespace(__annotations__={"return": annotation})
    try:
        names = getattr(inspect.unwrap(function), "__globals__", {})
        return typing.get_type_hints(holder, names, include_extras=True)["return"]
    except (AttributeError, NameError, SyntaxError, TypeError):
        return None
