"""Converts a value to JSON and back, with its exact classes. No validator runs, because it may change a value again."""

import enum
import json
import math
from collections import defaultdict, deque
from typing import Any

from agenthub._steps.classes import class_id, class_with_id
from agenthub.frameworks._shared import shapes

TAG = "$"
MAX_DEPTH = 48
FACTORIES = {each.__name__: each for each in (list, dict, set, int, float, str)}


def dump_value(value: object) -> Any:
    """Raises TypeError if a part of the value is no data, or hides a secret."""
    return PublicDumper().dump(value)


def load_value(stored: Any) -> Any:
    """Raises LookupError if a class is not loaded."""
    return Loader().load(stored)


class Dumper:
    """A `path` identifies a part within the whole value."""

    def __init__(self) -> None:
        self._enclosing: set[int] = set()

    def dump(self, value: Any, path: str = "") -> Any:
        kind: Any = type(value)
        if value is None or kind in (bool, int, str) or (kind is float and math.isfinite(value)):
            return value
        if issubclass(kind, enum.Enum):
            return {TAG: class_id(kind), "value": self.dump(value.value, path)}
        if conversion := shapes.conversion_of(kind):
            return {TAG: class_id(kind), "value": conversion[0](value)}
        if id(value) in self._enclosing or len(self._enclosing) > MAX_DEPTH or not self.enters(value, path):
            return self.opaque(value, path)
        self._enclosing.add(id(value))
        try:
            return self._dump_parts(value, path)
        finally:
            self._enclosing.remove(id(value))

    def enters(self, value: Any, path: str) -> bool:
        kind: Any = type(value)
        return shapes.is_data(kind)

    def opaque(self, value: Any, path: str) -> Any:
        problem = "contains itself" if id(value) in self._enclosing else "can't be stored"
        raise TypeError(f"a {type(value).__name__} {problem}")

    def _dump_parts(self, value: Any, path: str) -> Any:
        """Reads copies, because a tool in another thread may be changing the value."""
        kind = type(value)
        if kind is dict and all(type(key) is str and key != TAG for key in list(value)):
            return {key: self.dump(item, f"{path}/{key!r}") for key, item in value.copy().items()}
        stored: dict[str, Any] = {}
        if container := shapes.container_of(kind):
            items = list(map(list, list(value.items()))) if isinstance(value, dict) else list(value)
            stored["items"] = [self.dump(item, f"{path}/{index}") for index, item in enumerate(items)]
            if kind is list:
                return stored["items"]
            if container in (set, frozenset):
                stored["items"].sort(key=lambda item: json.dumps(item, default=str))
        if isinstance(value, deque):
            stored["limit"] = value.maxlen
        if isinstance(value, defaultdict) and (factory := value.default_factory):
            stored["factory"] = factory.__name__ if factory in FACTORIES.values() else self.opaque(factory, f"{path}/f")
        if attributes := shapes.attributes_of(value):
            stored["fields"] = {name: self.dump(each, f"{path}/{name!r}") for name, each in attributes.items()}
        return {TAG: class_id(kind), **stored}


class PublicDumper(Dumper):
    """Refuses the program's objects with excluded fields or private credentials, because people read journals."""

    def enters(self, value: Any, path: str) -> bool:
        if not super().enters(value, path):
            return False
        if not shapes.is_of_program(type(value).__module__):
            return True
        attributes = shapes.attributes_of(value)
        attributes |= attributes.get("__pydantic_private__") or {}
        excluded = [name for name, each in getattr(type(value), "__pydantic_fields__", {}).items() if each.exclude]
        private = [name for name in attributes if name.startswith("_") and shapes.SECRET.search(name)]
        return all(attributes.get(name) is None for name in (*excluded, *private))


class Loader:
    """Creates only instances of the classes that `Dumper` accepts."""

    def __init__(self) -> None:
        self.classes: dict[str, Any] = {}

    def load(self, stored: Any, path: str = "") -> Any:
        if isinstance(stored, list):
            return self._load_parts(list, {"items": stored}, path)
        if not isinstance(stored, dict):
            return stored
        if TAG not in stored:
            value = self.instance(dict, path)
            shapes.set_items(value, [(key, self.load(item, f"{path}/{key!r}")) for key, item in stored.items()])
            return value
        if (name := stored[TAG]) not in self.classes:
            self.classes[name] = class_with_id(name)
        if issubclass(kind := self.classes[name], enum.Enum):
            return kind(self.load(stored["value"], path))
        if conversion := shapes.conversion_of(kind):
            return conversion[1](stored["value"])
        if not self.creates(kind):
            raise LookupError(f"the class {name} is no data")
        return self._load_parts(kind, stored, path)

    def creates(self, kind: Any) -> bool:
        return shapes.is_data(kind)

    def instance(self, kind: Any, path: str) -> Any:
        """The object that gets the parts."""
        native: Any = next((base for base in kind.__mro__ if base in shapes.STANDARD), object)
        return native.__new__(kind)

    def _load_parts(self, kind: Any, stored: dict[str, Any], path: str) -> Any:
        container, fields = shapes.container_of(kind), stored.get("fields", {})
        items = [self.load(item, f"{path}/{index}") for index, item in enumerate(stored.get("items", ()))]
        value = container.__new__(kind, items) if container in (tuple, frozenset) else self.instance(kind, path)
        if container is deque:
            deque.__init__(value, items, stored["limit"])
        elif container not in (None, tuple, frozenset):
            shapes.set_items(value, items)
        if factory := stored.get("factory"):
            value.default_factory = FACTORIES[factory] if isinstance(factory, str) else self.load(factory, f"{path}/f")
        for name in shapes.attributes_of(value).keys() - fields.keys():
            object.__delattr__(value, name)
        for name, each in fields.items():
            shapes.set_attribute(value, name, self.load(each, f"{path}/{name!r}"))
        return value
