"""Finds the parts of a value that its type would not read as they were meant."""

import json
from collections.abc import Iterator
from typing import Any

from agenthub._payloads.kinds import has_validators, unions_of
from agenthub._payloads.members import field_names, has_instances, members_of, unwrapped
from agenthub._payloads.models import dump_model
from agenthub._payloads.paths import segment
from agenthub._payloads.tables import is_row, restore_rows
from agenthub._payloads.unset import DEFAULT, Unset, unset_in, without_nulls

Path = tuple[str | int, ...]

# The header of a result that its worker's type has converted.
CONVERTED_HEADER = "agenthub-converted"
ADD_TAG = 'give each class a field such as `kind: Literal["approved"] = "approved"`'


def read(model: Any, payload: bytes | str) -> Any:
    """None for an invalid payload, which the receiver refuses itself."""
    try:
        return model.model_validate_json(payload)
    except Exception:  # noqa: BLE001 - a validator of the type may raise anything.
        return None


def echo(model: Any, data: object) -> Any:
    """The JSON form of what the model reads, or None."""
    try:
        return dump_model(restore_rows(model.model_validate_json(json.dumps(data))))
    except Exception:  # noqa: BLE001 - as in `read`.
        return None


def wrong_class(model: Any, value: object, payload: bytes) -> str:
    """Describes the first part that a union reads as another of its classes, or returns ''."""

    def walk(meant: Any, got: Any, data: Any, path: Path) -> Iterator[str]:
        for classes in unions:
            for one, other in ((meant, got), (unwrapped(meant), unwrapped(got))):
                own = next((each for each in type(one).__mro__ if each in classes), None)
                if own and type(other) in classes and type(other) is not own:
                    yield f"{named(path)} is {own.__name__}, but would be read as {type(other).__name__}: {ADD_TAG}"
        parts = {key: part for key, _, part in members_of(got, data)}
        for key, _, part in members_of(meant, data):
            if has_instances(part):
                yield from walk(part, parts.get(key), data[key], (*path, key))

    unions = unions_of(model)
    return next(walk(value, read(model, payload), json.loads(payload), ()), "") if unions else ""


def readable_unset(model: Any, value: object, payload: bytes, unset: Unset) -> Unset:
    """Keeps the nulls if only they tell the classes of a union apart."""
    if not unset or not unions_of(model):
        return unset
    sparse = without_nulls(payload, unset)
    needs_nulls = read(model, sparse) is None or wrong_class(model, value, sparse)
    return unset_in(value, json.loads(payload), DEFAULT) if needs_nulls else unset


def second_conversion(model: Any, payload: bytes, within: set[Path] | None = None) -> str:
    """Describes the first part that the model would convert again, or returns ''.

    `within` has the paths of the parts that were validated. The default is the whole value.
    """
    if not has_validators(model) or (once := echo(model, data := json.loads(payload))) is None:
        return ""
    changes = {
        path: change
        for path, change in differences(data, once)
        if within is None or any(path[:length] in within for length in range(len(path) + 1))
    }
    if not changes:
        return ""
    # A normalization changes a value only once. A time or a random value differs in each validation.
    twice, generated = echo(model, once), dict(differences(once, echo(model, data)))
    repeated = changes if twice is None else dict(differences(once, twice))
    for path, (sent, got) in changes.items():
        if path in repeated and path not in generated:
            return (
                f"{named(path)} would be converted twice, from {sent!r:.80} to {got!r:.80}: "
                "convert it outside the type, or add a serializer that undoes the conversion"
            )
    return ""


def validated_paths(value: object, data: Any, path: Path = ()) -> Iterator[Path]:
    """The outermost instances whose constructors have run the code of their types."""
    has_code = hasattr(value, "__pydantic_validator__") or hasattr(value, "__post_init__")
    if has_code and field_names(value) and not is_row(value):
        yield path
        return
    for key, _, part in members_of(value, data):
        if has_instances(part):
            yield from validated_paths(part, data[key], (*path, key))


def differences(data: Any, other: Any, path: Path = ()) -> Iterator[tuple[Path, tuple[object, object]]]:
    """Ignores the keys that only one side has, and the order of a list, which may be that of a set."""
    if data == other:
        return
    if isinstance(data, dict) and isinstance(other, dict):
        for key in filter(other.__contains__, data):
            yield from differences(data[key], other[key], (*path, key))
    elif not (isinstance(data, list) and isinstance(other, list) and len(data) == len(other)):
        yield path, (data, other)
    elif sorted(map(repr, data)) != sorted(map(repr, other)):
        for index, item in enumerate(data):
            yield from differences(item, other[index], (*path, index))


def named(path: Path) -> str:
    return "".join(map(segment, path)).removeprefix(".") or "the value"
