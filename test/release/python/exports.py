"""Prints the exports of the installed `agenthub` package, their public members and their parameters, one a line."""

import inspect
from collections.abc import Callable, Iterator

import agenthub


def parameters(name: str, function: Callable[..., object]) -> Iterator[str]:
    """The ways in which a caller can pass or omit each parameter."""
    signature = inspect.signature(function).parameters.values()
    for position, parameter in enumerate(signature):
        if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.POSITIONAL_OR_KEYWORD):
            yield f"{name} takes {parameter.name} at position {position}"
        if parameter.kind in (parameter.KEYWORD_ONLY, parameter.POSITIONAL_OR_KEYWORD):
            yield f"{name} takes {parameter.name} by keyword"
        if parameter.default is not parameter.empty:
            yield f"{name} does not require {parameter.name}"


def members(name: str, cls: type) -> Iterator[str]:
    """Base classes, attributes and methods, including inherited ones."""
    for base in cls.__mro__[1:]:
        if not base.__module__.startswith("agenthub"):
            yield f"{name} is a {base.__name__}"
    # Release 0.8.0 annotates `Message` with the fields of all its subclasses, although no object has them all.
    bases = (base for base in cls.__mro__ if base is not agenthub.Message)
    annotated = (field for base in bases for field in inspect.get_annotations(base))
    for member in {*dir(cls), *annotated}:
        if member.startswith("_") and member != "__init__":
            continue
        yield f"{name}.{member}"
        if inspect.isfunction(method := getattr(cls, member, None)):
            yield from parameters(f"{name}.{member}", method)


for export in agenthub.__all__:
    value = getattr(agenthub, export)
    print(export)
    # A type alias has neither members nor parameters.
    if callable(value):
        print(*(members if inspect.isclass(value) else parameters)(export, value), sep="\n")
