"""Decides whether a later run must call a hook again to fill its closure. Only hashes are stored."""

import contextlib
import functools
import inspect
from collections.abc import Iterable, Iterator
from typing import Any

from agenthub._base.digests import digest
from agenthub.frameworks._shared import shapes
from agenthub.frameworks._shared.snapshots import Snapshot

MAX_DEPTH = 3
MAX_CHANGES = 8
PLAIN = *shapes.STANDARD, str, int, float, bool, type(None)


def hashes_of(functions: Iterable[object], kind: type[Snapshot] = Snapshot) -> dict[str, str]:
    """By the name of the variable. The objects of libraries change by themselves, so they don't count."""
    variables = {
        name: value
        for function in functions
        for name, value in variables_of(function, MAX_DEPTH)
        if type(value) in PLAIN or shapes.is_of_program(type(value).__module__)
    }
    # Many functions may enclose one object.
    texts = kind({str(id(value)): value for value in variables.values()}, lambda _: False).texts
    return {name: digest(texts[str(id(value))])[:8] for name, value in variables.items()}


def changed(before: dict[str, str], functions: Iterable[object], kind: type[Snapshot] = Snapshot) -> dict[str, str]:
    """The earlier hashes of the variables that have changed."""
    return dict(sorted(before.items() - hashes_of(functions, kind).items())[:MAX_CHANGES]) if before else {}


def lost(changes: dict[str, str], functions: Iterable[object], kind: type[Snapshot] = Snapshot) -> list[str]:
    """The variables that have their earlier values again. One that has outlived the run, such as a test's fake, has not."""
    return sorted(name for name, _ in changes.items() & hashes_of(functions, kind).items()) if changes else []


def variables_of(function: Any, depth: int) -> Iterator[tuple[str, object]]:
    found: dict[str, object] = {}
    if inspect.ismethod(function):
        found = {"self": function.__self__}
    elif isinstance(function, functools.partial):
        found = {f"argument {n}": each for n, each in enumerate((function.func, *function.args))} | function.keywords
        function = function.func
    elif inspect.isfunction(function):
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            with contextlib.suppress(ValueError):
                found[name] = cell.cell_contents
    for name, value in found.items():
        yield f"{name} in {getattr(function, '__name__', 'a tool')}", value
        if depth and callable(value):
            yield from variables_of(value, depth - 1)
