"""Finds the fields of an object that have changed, and repeats such changes in place on another run's object."""

import itertools
import json
import marshal
import math
from collections.abc import Callable, Collection, Iterator, MutableMapping
from typing import Any

from agenthub._base.digests import digest
from agenthub._steps.classes import class_id
from agenthub.frameworks._shared import shapes
from agenthub.frameworks._shared.budgets import Budget
from agenthub.frameworks._shared.values import TAG, Dumper, Loader

# The only field of a list or a set.
WHOLE = ""
OPAQUE = "opaque"
# How many parts of each undeclared field are compared. The field may be a whole database.
UNDECLARED_PARTS = 5000
# A field has one budget for items and attributes, and one for texts and buffers, so that texts can't hide objects.
VALUES_PER_PART = 5
# All undeclared fields together have the budget of so many.
LARGE_FIELDS = 3
# The first fields have a minimum budget, so that large ones can't hide a small one.
SMALL_FIELDS = 64
MIN_VALUES = 250
# Later versions of `marshal` depend on the identity of objects.
MARSHAL_VERSION = 2


def fields_of(root: Any, limit: int | None = None, names: Collection[str] = ()) -> dict[str, Any]:
    """Of a mapping, only the first `limit` entries, and those with these names."""
    if isinstance(root, MutableMapping):
        fields = dict(itertools.islice(root.items(), limit))
        if not all(type(key) is str and key for key in fields):
            return {WHOLE: root}
        return fields | {name: root[name] for name in sorted(names) if name in root}
    if shapes.container_of(type(root)):
        return {WHOLE: root}
    fields = shapes.attributes_of(root)
    fields.pop("__pydantic_fields_set__", None)
    return fields


def field_budgets(max_parts: int) -> Iterator[Budget]:
    """The budget of each next field, which depends on what the earlier ones have used."""
    left: float = LARGE_FIELDS * VALUES_PER_PART * max_parts
    for position in itertools.count():
        share = max(min(left, VALUES_PER_PART * max_parts), MIN_VALUES if position < SMALL_FIELDS else 0)
        yield (budget := Budget(share))
        left -= share - budget.values


class Snapshot(Dumper):
    """The fields of an object at one moment. A part that is no data, such as a client, counts by its identity."""

    has_budget = True
    budget_factor = 1

    def __init__(self, root: object, is_declared: Callable[[str], bool], max_parts: int = UNDECLARED_PARTS) -> None:
        super().__init__()
        self.values: dict[str, Any] = {}
        """The JSON value of each field."""
        self.parts: dict[str, dict[str, Any]] = {}
        """The objects in each field, by their paths."""
        self._opaque: dict[str, dict[str, int]] = {}
        self.max_parts = max_parts
        self.budgets: list[Budget] = []
        item_budgets, text_budgets = (field_budgets(max_parts * self.budget_factor) for _ in range(2))
        for name, value in self.fields_of(root).items():
            self._field, self._room = name, math.inf if is_declared(name) else max_parts
            is_bounded = self.has_budget and not is_declared(name)
            self._item_budget = next(item_budgets) if is_bounded else Budget()
            self._text_budget = next(text_budgets) if is_bounded else Budget()
            self.budgets += self._item_budget, self._text_budget
            self.parts[name], self._opaque[name] = {}, {}
            self.values[name] = self.dump(value, repr(name))

    @property
    def texts(self) -> dict[str, str]:
        return {name: json.dumps(value) for name, value in self.values.items()}

    def fields_of(self, root: object) -> dict[str, Any]:
        return fields_of(root, self.max_parts * self.budget_factor if self.has_budget else None)

    def dump(self, value: Any, path: str = "") -> Any:
        return super().dump(self._text_budget.shortened(value), path)

    def enters(self, value: Any, path: str) -> bool:
        self.parts[self._field][path] = value
        kind: Any = type(value)
        size = len(value) if issubclass(kind, shapes.CONTAINERS) else 1
        self._room -= size
        if self._room < 0 or not self.accepts(value, path):
            return False
        if issubclass(kind, dict):
            return self._item_budget.take_items(value)
        return self._item_budget.take(size + (len(vars(value)) if kind.__dictoffset__ else 0))

    def accepts(self, value: Any, path: str) -> bool:
        return super().enters(value, path)

    def opaque(self, value: Any, path: str) -> Any:
        self.parts[self._field][path] = value
        self._opaque[self._field][path] = id(value)
        return {TAG: OPAQUE, "check": 0 if id(value) in self._enclosing else self._text_budget.checksum_of(value)}

    def changed_since(self, before: "Snapshot") -> list[str]:
        return [name for name in self.values | before.values if self.content_of(name) != before.content_of(name)]

    def is_opaque(self, name: str) -> bool:
        return repr(name) in self._opaque.get(name, ())

    def hash_of(self, name: str) -> str:
        return digest(json.dumps(self.values[name]) if name in self.values else "")[:8]

    def content_of(self, name: str) -> object:
        """Unlike `==`, `marshal` tells 1 from True, and sees the order of members. It is much faster than `json`."""
        return marshal.dumps(self.values.get(name), MARSHAL_VERSION), self._opaque.get(name)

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
                if known.get(path) is not part and not (
                    path in known and self._is_pair_of_same_dict(name, path, known)
                ):
                    origins[path] = paths.setdefault(id(part), f"+{len(origins)}")
        values = {name: self.values[name] for name in names if name in self.values}
        return {"values": values, "removed": [name for name in names if name not in values], "origins": origins}

    def _is_pair_of_same_dict(self, name: str, path: str, known: dict[str, Any]) -> bool:
        """Each snapshot makes new lists for the entries of a dictionary such as `{1: "a"}`, although none has moved."""
        outer, _, index = path.rpartition("/")
        return index.isdigit() and isinstance(owner := self.parts[name].get(outer), dict) and known.get(outer) is owner


class ThoroughSnapshot(Snapshot):
    """Reads 16 MB of a field instead of 1 MB. A sample would miss a word that a hook removes from a long text."""

    budget_factor = 16

    @classmethod
    def completes(cls, budget: Budget) -> bool:
        """Whether such a snapshot has the whole of a field for which this budget was too small."""
        return 0 < budget.refused <= cls.budget_factor * VALUES_PER_PART * UNDECLARED_PARTS


class UnboundedSnapshot(Snapshot):
    """Reads all texts and buffers. Only for a journal with such hashes."""

    has_budget = False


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
        if stored["check"] and stored["check"] != Budget().checksum_of(value):
            raise LookupError(f"the content of a {type(value).__name__} can't be stored")
        return value

    def creates(self, kind: Any) -> bool:
        return super().creates(kind) or shapes.is_plain(kind)

    def instance(self, kind: Any, path: str) -> Any:
        origin = self._origins.get(path, path)
        if type(self._objects.get(origin)) is not kind:
            self._objects[origin] = super().instance(kind, path)
        return self._objects[origin]


def apply_changes(root: Any, now: Snapshot, changes: dict[str, Any], names: Collection[str]) -> None:
    """Applies the changes of these fields. Raises LookupError if this run lacks a class or an object."""
    restorer, is_mapping = Restorer(now, changes["origins"]), isinstance(root, MutableMapping)
    for name in changes["removed"]:
        if name in names and name in now.values:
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
