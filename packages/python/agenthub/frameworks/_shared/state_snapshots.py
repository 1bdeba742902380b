"""Applies the option `state` to the plain objects that `shapes.is_data` does not accept.

Example: `state=["cart"]`, and all classes are from installed packages. The cart is stored, and so are its new and changed
items. Its client is skipped. With `state=True`, the cart is skipped too, so its change fails the task.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from agenthub.frameworks._shared import shapes
from agenthub.frameworks._shared.budgets import Budget
from agenthub.frameworks._shared.plain_objects import is_storable, marks_of, parts_in
from agenthub.frameworks._shared.snapshots import Snapshot, fields_of

VALUES_PER_OBJECT = 250

# By id: an object's marks, and the object itself, so that no other one gets its id.
Marked = dict[int, tuple[list[object], object]]


@dataclass
class Declaration:
    is_whole: bool = False
    names: set[str] = field(default_factory=set)
    unchanged: Marked = field(default_factory=dict)
    """The plain objects inside named fields that are as the handler has passed them, such as settings."""

    def covers(self, name: str) -> bool:
        return self.is_whole or name in self.names


class StateSnapshot(Snapshot):
    def __init__(self, root: object, declaration: Declaration, max_parts: int) -> None:
        self._declaration = declaration
        self.storable: dict[str, Marked] = {}
        """The plain objects inside each named field that consist only of data."""
        self.entered = {id(root)}
        self.skipped: dict[int, tuple[str, object]] = {}
        super().__init__(root, declaration.covers, max_parts)
        self._skipped_marks = self._read_skipped()

    def fields_of(self, root: object) -> dict[str, Any]:
        return fields_of(root, None if self._declaration.is_whole else self.max_parts, self._declaration.names)

    def accepts(self, value: Any, path: str) -> bool:
        kind: Any = type(value)
        if shapes.is_data(kind) or (shapes.is_plain(kind) and self._accepts_plain(value, path)):
            self.entered.add(id(value))
            return True
        if shapes.is_plain(kind) and self._declaration.covers(self._field):
            self.skipped[id(value)] = self._field, value
        return False

    def skipped_changes(self, now: "StateSnapshot") -> Iterator[tuple[str, object]]:
        """Each declared object, with its field, that has changed since this snapshot, and that is not stored."""
        marks = self._read_skipped()
        for key, (name, value) in now.skipped.items():
            if key not in now.entered and (key in self.entered or marks.get(key) != self._skipped_marks.get(key)):
                yield name, value

    def _accepts_plain(self, value: object, path: str) -> bool:
        if self._field not in self._declaration.names:
            return False
        if path == repr(self._field):
            return True
        if not all(map(is_storable, parts_in(value, self._enclosing, Budget()))):
            return False
        marked = marks_of(parts_in(value, self._enclosing, Budget()), Budget()), value
        self.storable.setdefault(self._field, {})[id(value)] = marked
        if self._declaration.unchanged.get(id(value), marked) != marked:
            del self._declaration.unchanged[id(value)]
        return True

    def _dump_parts(self, value: Any, path: str) -> Any:
        # This also notes the parts of an unchanged object, so that a later change is restored in place.
        stored = super()._dump_parts(value, path)
        is_unchanged = id(value) in self._declaration.unchanged and path != repr(self._field)
        return self.opaque(value, path) if is_unchanged else stored

    def _read_skipped(self) -> dict[int, list[object]]:
        marks = {}
        for key, (_, value) in self.skipped.items():
            parts = list(parts_in(value, self.entered, budget := Budget(VALUES_PER_OBJECT)))
            marks[key] = marks_of(parts, budget)
        return marks
