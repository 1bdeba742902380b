"""Dumps Pydantic models so that `model_validate` accepts the result, without importing Pydantic."""

import math
from collections.abc import Callable
from functools import partial
from typing import Any

from agenthub._payloads.paths import Unencodable, descend


def dump_model(model: Any) -> Any:
    """The model as JSON data, with the keys that its validation expects. Raises Unencodable if content is lost."""
    return reconcile(model, dump(model.model_dump))


def dump_by_alias(declared: Any, model: Any) -> Any:
    """Like `dump_model`, but with the keys that the serialization schema of the class `declared` names.

    An instance of a subclass would dump its additional fields too, which may be private.
    """
    if type(model) is declared:
        dumped = dump(model.model_dump, by_alias=True)
    else:
        dumped = dump(partial(declared.__pydantic_serializer__.to_python, model), by_alias=True)
    reconcile(model, dumped)
    return dumped


def dump(serialize: Callable[..., Any], **options: bool) -> Any:
    try:
        return serialize(mode="json", **options)
    except (AttributeError, TypeError, ValueError) as error:
        raise Unencodable(str(error)) from error


def input_key(instance: object, key: str) -> str:
    """The key under which a model or a Pydantic data class reads the field that it dumps as `key`.

    Neither value of `by_alias` round-trips every model: a field may have an alias for input only, or for output only.
    """
    name = field_name(instance, key)
    if not (field := fields_of(instance).get(name)):
        return key
    config = getattr(instance, "model_config", None) or getattr(instance, "__pydantic_config__", {})
    choices = getattr(field.validation_alias, "choices", [field.validation_alias])
    accepted = [choice for choice in choices if isinstance(choice, str) and config.get("validate_by_alias", True)]
    if not accepted or config.get("populate_by_name") or config.get("validate_by_name"):
        accepted.append(name)
    return key if key in accepted else accepted[0]


def fields_of(instance: object) -> dict[str, Any]:
    return getattr(type(instance), "__pydantic_fields__", None) or getattr(type(instance), "model_fields", {})


def field_name(instance: object, key: str) -> str:
    fields = fields_of(instance)
    if key in fields:
        return key
    return next((name for name, field in fields.items() if field.serialization_alias == key), key)


def reconcile(original: Any, dumped: Any) -> Any:
    """Walks a value and its dump in parallel, to rename keys and to find what Pydantic has dropped."""
    if getattr(original, "__pydantic_root_model__", False):
        return reconcile(original.root, dumped)
    if isinstance(dumped, dict):
        return reconcile_dict(original, dumped) if isinstance(original, dict) else reconcile_fields(original, dumped)
    if isinstance(dumped, list) and isinstance(original, (list, tuple)) and len(original) == len(dumped):
        return [descend(index, reconcile, item, dumped[index]) for index, item in enumerate(original)]
    if dumped is None and isinstance(original, float) and not math.isfinite(original):
        raise Unencodable(f"{original} is not a finite number")
    if dumped and hasattr(original, "get_secret_value") and dumped == "**********":
        raise Unencodable("a secret would arrive as asterisks; exclude the field, or give it a serializer")
    return dumped


def reconcile_dict(original: dict[Any, Any], dumped: dict[str, Any]) -> dict[str, Any]:
    if len(set(map(str, original))) < len(original):
        raise Unencodable("two keys are written as the same string")
    # Keys that are not strings were converted, but kept their order. A custom serializer may have dropped some.
    in_order = list(original.values()) if len(original) == len(dumped) else [None] * len(dumped)
    return {
        key: descend(key, reconcile, original.get(key, in_order[index]), item)
        for index, (key, item) in enumerate(dumped.items())
    }


def reconcile_fields(original: object, dumped: dict[str, Any]) -> dict[str, Any]:
    # Not `getattr`, which would evaluate computed fields again.
    values = {**getattr(original, "__dict__", {}), **(getattr(original, "__pydantic_extra__", None) or {})}
    renamed = {
        input_key(original, key): descend(key, reconcile, values.get(field_name(original, key)), item)
        for key, item in dumped.items()
    }
    if len(renamed) < len(dumped):
        raise Unencodable("two fields have the same alias")
    return renamed
