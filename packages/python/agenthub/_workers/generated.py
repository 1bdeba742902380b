"""Records what a type generates, such as a random id or the time as a default, so that every run gets the same value."""

import contextlib
import copy
import dataclasses
import json
from collections.abc import Callable
from typing import Any, TypeVar

from agenthub._payloads.kinds import has_validators, may_generate
from agenthub._payloads.members import field_names, members_of
from agenthub._payloads.models import fields_of
from agenthub._payloads.tables import is_row
from agenthub._workers.steps.run import Run
from agenthub.v1 import stream_pb2, task_pb2

T = TypeVar("T")
# The JSON value of a part in a list, or the patches of its fields or items in a dict. Empty for no parts.
Patch = Any

# Beyond this, a validator has restructured the value, so only the parts that differ between two validations are recorded.
MAX_ADDED_CHARS = 16_384
MAX_DEPTH = 64
PRIVATE = "__pydantic_private__"


def repeatable(run: Run | Callable[[], Run], name: str, model: Any, parse: Callable[[], T], payload: bytes) -> T:
    """Parses a value of a task. The record is written only if the handler makes a call.

    `name` is `input`, or the event number of an answer.
    """
    value = parse()
    if not model or not may_generate(model):
        return value
    added, again = {}, value
    with contextlib.suppress(ValueError):
        added = added_to(value, json.loads(payload or b"{}"))
    is_large = len(json.dumps(added)) > MAX_ADDED_CHARS
    if is_large or has_validators(model):
        # The first validation has decided that the value is valid.
        with contextlib.suppress(Exception):
            again = parse()
    if not (generated := merged({} if is_large else added, patch_of(value, again))):
        return value
    run = run if isinstance(run, Run) else run()
    # No call has this scope, so workers that don't know the record ignore it.
    step_id = f"generated/{name}"
    with run.lock:
        recorded = run.journal.steps.get(step_id)
    stored = json.loads(task_pb2.Content.FromString(recorded.result).json) if recorded else {}
    patch = merged(generated, stored)
    if patch != stored:
        step = stream_pb2.Step(id=step_id, name="generated", state=stream_pb2.STEP_STATE_SUCCEEDED, subtask=True)
        with run.lock:
            run.recorder.failed_request(step, task_pb2.Content(json=json.dumps(patch)).SerializeToString())
    return patched(value, stored) if stored else value


def parts_of(value: Any) -> dict[str, Any] | None:
    """None for a value that is recorded as a whole."""
    if isinstance(value, (list, tuple, dict)):
        return {str(key): part for key, part in (value.items() if isinstance(value, dict) else enumerate(value))}
    return {name: getattr(value, name, None) for name in (*names, PRIVATE)} if (names := field_names(value)) else None


def added_to(value: Any, data: Any, depth: int = 0) -> Patch:
    """The parts that the JSON data lacks, except for constant defaults."""
    if data is None:
        return patch_of(value, None, depth)
    patch = {}
    if getattr(value, "__pydantic_root_model__", False):
        patch["root"] = added_to(value.root, data, depth + 1)
    elif isinstance(data, (dict, list)) and (parts := parts_of(value)):
        given = {str(name): data[key] for key, name, _ in members_of(value, data)}
        declared = dataclasses.fields(value) if dataclasses.is_dataclass(value) else ()
        defaults = {each.name: each.default for each in declared}
        defaults |= {name: field.default for name, field in fields_of(value).items()}
        for name, part in parts.items() if given or isinstance(data, dict) else ():
            is_constant = name not in given and name in defaults and json_of(part) == json_of(defaults[name]) != []
            if name != PRIVATE and not is_constant:
                patch[name] = added_to(part, given.get(name), depth + 1)
    return {name: part for name, part in patch.items() if part}


def patch_of(value: Any, other: Any, depth: int = 0) -> Patch:
    """The parts of the value that differ from those of the other one."""
    if value is other or depth > MAX_DEPTH:
        return {}
    if (parts := parts_of(value)) is None:
        return [] if type(value) is type(other) and json_of(value) == json_of(other) else json_of(value)
    others = parts_of(other) or {}
    if isinstance(value, list) and len(parts) != len(others) and all(parts_of(each) is None for each in value):
        return json_of(value)
    patch = {name: patch_of(part, others.get(name), depth + 1) for name, part in parts.items()}
    return {name: part for name, part in patch.items() if part}


def json_of(value: object) -> list[Any]:
    """The JSON form in a list, which is empty for a secret, and for an object without such a form."""
    from pydantic_core import to_jsonable_python

    try:
        return [] if hasattr(value, "get_secret_value") or hasattr(value, "__next__") else [to_jsonable_python(value)]
    except (RuntimeError, TypeError, ValueError):
        return []


def merged(first: Patch, second: Patch) -> Patch:
    if not isinstance(first, dict) or not isinstance(second, dict):
        return second or first
    return first | {name: merged(first.get(name), part) for name, part in second.items()}


def patched(value: Any, patch: Patch) -> Any:
    """The value with the parts of the patch. A part that a changed type has removed or can't read stays as it is."""
    if isinstance(patch, list):
        return value if json_of(value) == patch else restored(value, patch[0])
    parts = parts_of(value) or {}
    new = {name: patched(parts[name], patch[name]) for name in patch.keys() & parts.keys()}
    if not (new := {name: part for name, part in new.items() if part is not parts[name]}):
        return value
    if isinstance(value, (list, tuple)):
        return getattr(value, "_make", type(value))((parts | new).values())
    # A default may be shared between tasks. The copy of a row would share its state.
    result = value if is_row(value) else copy.copy(value)
    if isinstance(result, dict):
        result.update({key: new[str(key)] for key in result if str(key) in new})
    else:
        for name, part in new.items():
            object.__setattr__(result, name, part)
    return result


def restored(value: object, recorded: object) -> object:
    from pydantic import TypeAdapter

    if value is None or recorded is None:
        return recorded
    kind: Any = type(value)
    if isinstance(value, (list, set, frozenset)) and len(kinds := set(map(type, value))) == 1:
        kind = kind[kinds.pop()]
    try:
        return TypeAdapter(kind).validate_python(recorded)
    except (RuntimeError, TypeError, ValueError):
        return value
