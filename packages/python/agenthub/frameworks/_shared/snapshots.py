"""Finds the fields of an object that have changed, and repeats such changes in place on another run's object."""

import contextlib
import json
import math
import zlib
from collections.abc import Callable, Collection, MutableMapping
from typing import Any

from agenthub._base.digests import digest
from agenthub._steps.classes import class_id
from agenthub.frameworks._shared import shapes
from agenthub.frameworks._shared.values import TAG, Dumper, Loader

# The only field of a list or a set.
WHOLE = ""
OPAQUE = "opaque"
# How many parts of each undeclared field are compared. The field may be a whole database.
UNDECLARED_PARTS = 5000


def fields_of(root: Any) -> dict[str, Any]:
    if isinstance(root, MutableMapping) and all(type(key) is str and key for key in list(root)):
        return dict(root)
    if shapes.container_of(type(root)) or isinstance(root, MutableMapping):
        return {WHOLE: root}
    fields = shapes.attributes_of(root)
    fields.pop("__pydantic_fields_set__", None)
    return fields


class Snapshot(Dumper):
    """The fields of an object at one moment. A part that is no data, such as a client, counts by its identity."""

    def __init__(self, root: object, is_declared: Callable[[str], bool], max_parts: int = UNDECLARED_PARTS) -> None:
        super().__init__()
        self.texts: dict[str, str] = {}
        self.parts: dict[str, dict[str, Any]] = {}
        """The objects in each field, by their paths."""
        self._opaque: dict[str, dict[str, int]] = {}
        for name, value in fields_of(root).items():
            self._field, self._room = name, math.inf if is_declared(name) else max_parts
            self.parts[name], self._opaque[name] = {}, {}
            self.texts[name] = json.dumps(self.dump(value, repr(name)))

    def enters(self, value: Any, path: str) -> bool:
        self.parts[self._field][path] = value
        self._room -= len(value) if issubclass(type(value), shapes.CONTAINERS) else 1
        return self._room >= 0 and super().enters(value, path)

    def opaque(self, value: Any, path: str) -> Any:
        self.parts[self._field][path] = value
        self._opaque[self._field][path] = id(value)
        return {TAG: OPAQUE, "check": 0 if id(value) in self._enclosing else checksum_of(value)}

    def changed_since(self, before: "Snapshot") -> list[str]:
        return [name for name in self.texts | before.texts if self.content_of(name) != before.content_of(name)]

    def is_opaque(self, name: str) -> bool:
        return repr(name) in self._opaque.get(name, ())

    def hash_of(self, name: str) -> str:
        return digest(self.texts.get(name, ""))[:8]

    def content_of(self, name: str) -> object:
        return self.texts.get(name), self._opaque.get(name)

    def changes(self, names: Collection[str], before: "Snapshot") -> dict[str, Any]:
        """The new values of these fields. Raises TypeError if one has a new part that is no data.

        `origins` has the earlier path of each object that has moved. So a later run changes only the objects that the
        tool has changed, and an object that is in two places stays one object.
        """
        known = {path: part for parts in before.parts.values() for path, part in parts.items()}
        paths = {id(part): path for path, part in known.items()}
        origins: dict[str, str] = {}
        for name in names:
            for path, part in self.parts.get(name, {}).items():
                if path in self._opaque[name] and id(part) not in paths:
                    raise TypeError(f"a {type(part).__name__} can't be stored")
                if known.get(path) is not part:
                    origins[path] = paths.setdefault(id(part), f"+{len(origins)}")
        values = {name: json.loads(self.texts[name]) for name in names if name in self.texts}
        return {"values": values, "removed": [name for name in names if name not in values], "origins": origins}


def checksum_of(value: Any) -> int:
    """What can be seen of a large container, an array, a buffer or a queue without I/O."""
    kind = type(value)
    if issubclass(kind, shapes.CONTAINERS):
        return len(value)
    with contextlib.suppress(BufferError, TypeError, ValueError):
        if kind.__module__ in ("queue", "asyncio.queues"):
            return int(value.qsize())
        return int(value.tell()) if kind.__name__ in ("StringIO", "BytesIO") else zlib.crc32(value)
    return 0


class Restorer(Loader):
    """Reuses the objects that the program may refer to."""

    def __init__(self, now: Snapshot, origins: dict[str, str]) -> None:
        super().__init__()
        self._origins = origins
        self._objects = {path: part for parts in now.parts.values() for path, part in parts.items()}
        self.classes = {class_id(kind): kind for kind in set(map(type, self._objects.values()))}

    def load(self, stored: Any, path: str = "") -> Any:
        if not (isinstance(stored, dict) and stored.get(TAG) == OPAQUE):
            return super().load(stored, path)
        value = self._objects[self._origins.get(path, path)]
        if stored["check"] and stored["check"] != checksum_of(value):
            raise LookupError(f"the content of a {type(value).__name__} can't be stored")
        return value

    def instance(self, kind: Any, path: str) -> Any:
        origin = self._origins.get(path, path)
        if type(self._objects.get(origin)) is not kind:
            self._objects[origin] = super().instance(kind, path)
        return self._objects[origin]


def apply_changes(root: Any, now: Snapshot, changes: dict[str, Any], names: Collection[str]) -> None:
    """Applies the changes of these fields. Raises LookupError if this run lacks a class or an object."""
    restorer, is_mapping = Restorer(now, changes["origins"]), isinstance(root, MutableMapping)
    for name in changes["removed"]:
        if name in names and name in now.texts:
            if not is_mapping:
                object.__delattr__(root, name)
            elif name == WHOLE:
                root.clear()
            else:
                del root[name]
    for name in (each for each in changes["values"] if each in names):
        value = restorer.load(changes["values"][name], repr(name))
        if name == WHOLE:
            shapes.set_items(root, list(value.items() if is_mapping else value))
        elif is_mapping:
            root[name] = value
        else:
            shapes.set_attribute(root, name, value)
            if name in getattr(type(root), "model_fields", ()) and value is not now.parts.get(name, {}).get(repr(name)):
                root.model_fields_set.add(name)
