"""Repeats the writes to a store in memory, which a later run of the handler may have created anew."""

import uuid
from collections.abc import Callable, Iterable
from typing import Any
from weakref import WeakKeyDictionary

from langgraph.store.base import BaseStore, Op, PutOp, Result
from langgraph.store.memory import InMemoryStore

Note = Callable[[Any], None]

# The ids of the writes that each store has got. A store that outlives the run may have newer values.
WRITTEN: WeakKeyDictionary[BaseStore, set[str]] = WeakKeyDictionary()


class ObservedStore(BaseStore):
    """Notes each write in the running step, and in the steps around it."""

    def __init__(self, store: BaseStore, note: Note) -> None:
        self.original: BaseStore = store.original if isinstance(store, ObservedStore) else store
        self.notes: list[Note] = [note, *(store.notes if isinstance(store, ObservedStore) else ())]
        self._written = WRITTEN.setdefault(self.original, set())

    def batch(self, ops: Iterable[Op]) -> list[Result]:
        given = list(ops)
        return self._noted(given, self.original.batch(given))

    async def abatch(self, ops: Iterable[Op]) -> list[Result]:
        given = list(ops)
        return self._noted(given, await self.original.abatch(given))

    def restore(self, noted: Iterable[Any]) -> None:
        for write_id, fields in noted:
            if write_id not in self._written:
                self.original.batch([PutOp(*fields)])
            self._note(write_id, PutOp(*fields))

    def _noted(self, ops: list[Op], results: list[Result]) -> list[Result]:
        for each in ops:
            if isinstance(each, PutOp):
                self._note(uuid.uuid4().hex, each)
        return results

    def _note(self, write_id: str, write: PutOp) -> None:
        self._written.add(write_id)
        for note in self.notes:
            note([write_id, list(write)])


def observed(store: BaseStore | None, note: Note) -> ObservedStore | None:
    """None for a persistent store."""
    return ObservedStore(store, note) if isinstance(store, InMemoryStore | ObservedStore) else None
