"""What a Pydantic model declares: its unions of classes, and whether it runs code that may convert or generate values."""

import functools
from collections.abc import Iterator
from typing import Any

EMPTY_FACTORIES = None, list, dict, set, tuple, frozenset


def nodes_of(schema: object) -> Iterator[dict[str, Any]]:
    """The parts of a core schema that validate."""
    if isinstance(schema, dict):
        if isinstance(schema.get("type"), str):
            yield schema
            schema = {key: part for key, part in schema.items() if key not in ("metadata", "serialization", "default")}
        schema = list(schema.values())
    if isinstance(schema, (list, tuple)):
        for part in schema:
            yield from nodes_of(part)


def core_nodes(model: Any) -> list[dict[str, Any]]:
    if not hasattr(model, "__pydantic_core_schema__"):
        from pydantic import TypeAdapter

        return list(nodes_of(TypeAdapter(model).core_schema))
    if hasattr(model, "model_rebuild"):
        model.model_rebuild(raise_errors=False)
    return list(nodes_of(model.__pydantic_core_schema__))


@functools.lru_cache(maxsize=1024)
def has_validators(model: Any) -> bool:
    return any(
        node["type"].startswith("function-") or node.get("post_init") or node.get("custom_init")
        for node in core_nodes(model)
    )


@functools.lru_cache(maxsize=1024)
def may_generate(model: Any) -> bool:
    return has_validators(model) or any(
        each.get("default_factory") not in EMPTY_FACTORIES for each in core_nodes(model)
    )


@functools.lru_cache(maxsize=1024)
def unions_of(model: Any, *, with_functions: bool = True) -> list[list[Any]]:
    """The models, data classes and enums of each union that has several of them, and no field as its discriminator.

    Without `with_functions`, only the classes that no validator or discriminator function surrounds.
    """
    nodes = core_nodes(model)
    named = {node["ref"]: node for node in nodes if "ref" in node}

    def class_of(node: Any) -> Any:
        node = node[0] if isinstance(node, tuple) else node
        node = named.get(node.get("schema_ref"), node)
        inner = node.get("schema") or node.get("items_schema") if with_functions else None
        return node.get("cls") or (class_of(inner) if isinstance(inner, dict) else None)

    choices = [node["choices"] for node in nodes if node["type"] == "union"]
    if with_functions:
        choices += [node["choices"].values() for node in nodes if callable(node.get("discriminator"))]
    return [classes for each in choices if len(classes := [*filter(None, map(class_of, each))]) > 1]
