"""Names the place of a value that can't be encoded, such as `payload.items[2].score`."""

import json
from collections.abc import Callable
from typing import Any


class Unencodable(Exception):
    """A value can't be encoded without loss. The path is built while the stack unwinds, so success costs nothing."""

    path = ""


def descend(step: str | int, visit: Callable[[Any, Any], Any], value: object, argument: object) -> Any:
    """Returns `visit(value, argument)`, and adds `step`, a key or an index, to the path of its `Unencodable`."""
    try:
        return visit(value, argument)
    except Unencodable as error:
        error.path = segment(step) + error.path
        raise


def segment(step: str | int) -> str:
    """A key or an index as part of a path: `.name`, `[2]` or `["two words"]`."""
    return f".{step}" if isinstance(step, str) and step.isidentifier() else f"[{json.dumps(step)}]"
