"""Notices a step that changes data which a later run would lack. Clients and shared objects are no such data."""

import contextlib
import functools
import gc
import io
import itertools
import types
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from agenthub._workers.job import Job
from agenthub.frameworks._shared import shapes
from agenthub.frameworks._shared.budgets import Budget
from agenthub.frameworks._shared.plain_objects import has_parts, is_readable, is_scalar, parts_in
from agenthub.frameworks._shared.refusals import run_of
from agenthub.frameworks._shared.snapshots import MIN_VALUES, VALUES_PER_PART, field_budgets

MAX_REACHABLE = 100_000
WRAPPERS = types.CellType, types.MethodType, functools.partial, type(functools.cache(id))
# Those of the connections, queues and futures of libraries. The program's own data may have such a method too.
CLIENT_METHODS = "close", "aclose", "qsize", "add_done_callback"

# The key is None for the items of a sequence.
Entries = list[tuple[object, object]]


class Reading(NamedTuple):
    """The content of the last object in `path`, which begins with the value of a field."""

    path: tuple[object, ...]
    entries: Entries
    is_whole: bool


class Watch:
    """Reads a bounded part of each of the fields that `read` returns. Only a change costs more."""

    def __init__(self, job: Job, root: object, read: Callable[[], dict[str, Any]]) -> None:
        self._job, self._root, self._read, self._fields = job, root, read, read()
        budgets = field_budgets(MIN_VALUES // VALUES_PER_PART)
        self._readings = {name: list(self._walk(value, next(budgets))) for name, value in self._fields.items()}

    def lost(self, restored: Callable[[str], bool] = lambda _: False) -> Iterator[str]:
        """The fields whose data has changed, and does not outlive this run. A later run gets the `restored` ones."""
        now = self._read()
        for name in itertools.filterfalse(restored, self._fields | now):
            before: Entries = [(name, self._fields[name])] if name in self._fields else []
            after: Entries = [(name, now[name])] if name in now else []
            paths: list[tuple[object, ...]] = [()] if self._differs(self._root, before, after) else []
            for path, entries, is_whole in self._readings.get(name, ()):
                if self._differs(path[-1], entries, entries_of(path[-1], is_whole=is_whole)):
                    paths.append(path)
            if any(self._is_own_data(each) for each in paths):
                yield name

    def _walk(self, value: object, budget: Budget) -> Iterator[Reading]:
        paths: list[tuple[Any, ...]] = [(value,)]
        seen = {id(self._root)} if value is not self._root else set()
        for path in paths:
            kind: Any = type(part := path[-1])
            if id(part) not in seen and (kind is bytearray or not is_scalar(kind)):
                seen.add(id(part))
                is_whole = has_parts(kind) and budget.take(len(part) if issubclass(kind, shapes.CONTAINERS) else 1)
                yield Reading(path, entries := entries_of(part, is_whole=is_whole), is_whole)
                paths += [(*path, each) for _, each in entries]

    def _differs(self, owner: object, before: Entries, after: Entries) -> bool:
        """A connection that is opened late, or that a pool lends out, is no change. Nor is a cached property."""
        if are_same(before, after):
            return False
        skipped = {key for key, each in before + after if holds_resource(each, self._root)} - {None}
        skipped |= {key for key, _ in before + after if is_cached_property(owner, key)}

        def data_in(entries: Entries) -> Entries:
            return [each for each in entries if each[0] not in skipped and not holds_resource(each[1], self._root)]

        return not are_same(data_in(before), data_in(after))

    def _is_own_data(self, path: tuple[object, ...]) -> bool:
        is_in_client = any(is_client(each, self._root) for each in path)
        return not (is_in_client or outlives_run(self._job, [self._root, *path]))


def kind_of(value: object) -> Any:
    """For cached functions, because mypy does not know that a class is hashable."""
    return type(value)


def entries_of(part: Any, *, is_whole: bool) -> Entries:
    if not is_whole:
        return [(None, Budget(MIN_VALUES * VALUES_PER_PART).checksum_of(part))]
    attributes = shapes.attributes_of(part)
    attributes.pop("__pydantic_fields_set__", None)
    if isinstance(part, dict):
        return [*attributes.items(), *part.items()]
    return [*attributes.items(), *((None, each) for each in (list(part) if shapes.container_of(type(part)) else ()))]


def are_same(before: Entries, after: Entries) -> bool:
    pairs = zip(before, after, strict=False)
    return len(before) == len(after) and all(is_same(a, c) and is_same(b, d) for (a, b), (c, d) in pairs)


def is_same(before: Any, after: object) -> bool:
    kind: Any = type(before)
    is_same_kind = type(before) is type(after)
    if before is not after and is_same_kind and (is_scalar(kind) or shapes.is_record(kind)):
        # A comparison of arrays has no truth value.
        with contextlib.suppress(TypeError, ValueError):
            return bool(before == after)
    return before is after


def is_cached_property(owner: object, name: object) -> bool:
    return isinstance(name, str) and isinstance(getattr(type(owner), name, None), functools.cached_property)


@functools.lru_cache(maxsize=1024)
def is_resource(kind: Any) -> bool:
    names = "__exit__", "__aexit__", *(() if shapes.is_data(kind) else CLIENT_METHODS)
    is_buffer = issubclass(kind, io.StringIO | io.BytesIO | memoryview)
    return not is_buffer and any(hasattr(kind, each) for each in names)


def holds_resource(value: object, root: object) -> bool:
    """A container is only the place of its items."""
    if type(value) in shapes.STANDARD:
        return False
    return any(is_resource(kind_of(each)) for each in parts_in(value, {id(root)}, Budget(MIN_VALUES)))


def is_client(value: object, root: object) -> bool:
    return holds_resource(value, root) or is_foreign_client(value, root)


def is_foreign_client(value: object, root: object) -> bool:
    """An object of a library may change by itself if it has a function or another part that is no data."""
    kind: Any = type(value)
    is_foreign = has_parts(kind) and not shapes.is_data(kind)
    return is_foreign and not all(map(is_readable, parts_in(value, {id(root)}, Budget(MIN_VALUES))))


def outlives_run(job: Job, values: Iterable[object]) -> bool:
    """Whether the handler can reach one of the objects, for example in a module's variable. Tasks share such an object."""
    wanted = {id(each) for each in values if not is_scalar(kind_of(each))}
    pending: list[Any] = [run_of(job).handler]
    seen, budget = set[int](), Budget(MAX_REACHABLE)
    for part in pending if wanted else ():
        if id(part) not in seen and (not shapes.container_of(type(part)) or budget.take(len(part))):
            seen.add(id(part))
            if wanted.intersection(map(id, referents := referents_of(part))):
                return True
            pending += (each for each in referents if not is_scalar(kind_of(each)))
    return False


def referents_of(part: Any) -> list[Any]:
    """Omits the modules of libraries and the objects of the runtime, through which the running tasks can be reached."""
    kind: Any = type(part)
    if kind is types.FunctionType:
        is_own = shapes.is_of_program(str(part.__globals__.get("__name__")))
        return [part.__closure__, part.__defaults__, part.__kwdefaults__, part.__globals__ if is_own else None]
    if issubclass(kind, types.ModuleType | type):
        module = part.__module__ if issubclass(kind, type) else vars(part).get("__name__")
        return list(vars(part).values()) if shapes.is_of_program(str(module)) else []
    return gc.get_referents(part) if has_parts(kind) or kind in WRAPPERS else []
