"""Finds the class of a recorded value or error. It imports nothing, so a journal can't make a worker load code."""

import sys
from collections.abc import Iterator
from typing import Any

# The attribute that marks a class which the SDK has derived for one error.
DERIVED = "_is_stand_in"


def class_id(kind: type) -> str:
    """Pydantic AI's HTTP errors have the name of one of their bases, so the id counts such bases."""
    namesakes = sum(base.__qualname__ == kind.__qualname__ for base in kind.__mro__[1:])
    return f"{kind.__module__}.{kind.__qualname__}{'+' * namesakes}"


def class_with_id(wanted: str, base: type = object) -> Any:
    """Of a class that a function defines, the latest definition. Raises LookupError."""
    module, _, name = wanted.rpartition(".")
    exported = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    if isinstance(exported, type) and issubclass(exported, base) and class_id(exported) == wanted:
        return exported
    path = wanted.rstrip("+")
    similar = [each for each in subclasses(base) if path.endswith(f".{each.__qualname__}")]
    if found := [each for each in similar if class_id(each) == wanted]:
        return found[-1]
    # A module has another name if it runs as a script.
    moved = [each for each in similar if "__main__" in (each.__module__, path.removesuffix(f".{each.__qualname__}"))]
    if len(moved) != 1:
        raise LookupError(f"the class {path} is not loaded")
    return moved[0]


def subclasses(base: type) -> Iterator[Any]:
    """The class and all loaded classes that derive from it, without stand-ins."""
    found, seen = [base], set()
    for kind in found:
        if id(kind) not in seen and DERIVED not in vars(kind):
            seen.add(id(kind))
            found.extend(type.__subclasses__(kind))
            yield kind
