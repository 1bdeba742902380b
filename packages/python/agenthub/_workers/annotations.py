"""Warns about a handler whose annotation expects a parsed payload, although it gets the task."""

import inspect
import types
import typing
from collections.abc import Callable
from typing import Any

from agenthub._base.logs import log
from agenthub._tasks.messages import Message, Result, Task


def warn_unless_task_expected(handler: Callable[..., object]) -> None:
    """Logs a warning if the annotation of the handler's first parameter rules out a task or a result."""
    try:
        first = next(iter(inspect.signature(handler).parameters.values()))
    except (NameError, StopIteration, ValueError):
        return
    if first.annotation is not first.empty and not accepts_task(first.annotation, handler):
        name = first.annotation if isinstance(first.annotation, str) else inspect.formatannotation(first.annotation)
        log.warning(
            "the handler %s expects `%s: %s`, but gets the task: pass that type to `work` as `input`, or annotate `Task`",
            getattr(handler, "__name__", handler),
            first.name,
            name,
        )


def accepts_task(annotation: Any, handler: Callable[..., object]) -> bool:
    if isinstance(annotation, str):
        holder = types.SimpleNamespace(__annotations__={"first": annotation})
        try:
            annotation = typing.get_type_hints(holder, getattr(inspect.unwrap(handler), "__globals__", {}))["first"]
        except (AttributeError, NameError, SyntaxError, TypeError):
            # The name is local, or is imported only for type checkers.
            return any(name in annotation for name in ("Task", "Result", "Message", "Any"))
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin in (typing.Union, types.UnionType):
        return any(accepts_task(member, handler) for member in arguments)
    if origin is typing.Annotated:
        return accepts_task(arguments[0], handler)
    kind = origin or annotation
    if kind is Any or not isinstance(kind, type) or typing.Protocol in kind.__mro__:
        return True
    return kind in (Task, Result, *Message.__mro__)
