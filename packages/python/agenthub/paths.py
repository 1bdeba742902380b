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
        segment = f".{step}" if isinstance(step, str) and step.isidentifier() else f"[{json.dumps(step)}]"
        error.path = segment + error.path
        raise
