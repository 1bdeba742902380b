"""Records what steps change in the deps or the context of an agent, and repeats those changes in later runs."""

import itertools
import threading
from collections.abc import Container, Iterable, MutableMapping
from dataclasses import dataclass, field
from typing import Any

from agenthub._base.digests import digest
from agenthub._steps.notes import Note
from agenthub._workers.job import Job
from agenthub.frameworks._shared.budgets import Budget
from agenthub.frameworks._shared.fingerprints import amounts_of, subject_of
from agenthub.frameworks._shared.identity import deps_budget, has_unbounded_hashes, snapshot_types
from agenthub.frameworks._shared.options import StateOption
from agenthub.frameworks._shared.plain_objects import is_readable, is_scalar, parts_in
from agenthub.frameworks._shared.refusals import refuse, run_of
from agenthub.frameworks._shared.snapshots import (
    UNDECLARED_PARTS,
    WHOLE,
    Snapshot,
    ThoroughSnapshot,
    UnboundedSnapshot,
    apply_changes,
    fields_of,
)
from agenthub.frameworks._shared.state_snapshots import Declaration, StateSnapshot
from agenthub.frameworks._shared.stored_fields import StoredFields
from agenthub.frameworks._shared.undeclared import (
    Watch,
    holds_resource,
    is_client,
    is_foreign_client,
    is_resource,
    kind_of,
    outlives_run,
)

# Bounds the time for deps that are a large dictionary.
WATCHED_FIELDS = 250
SEQUENTIALLY = "run the tools that share this state sequentially, for example by turning parallel tool calls off"
NO_DATA = "a part of it can't be stored, so keep what changes in a database or a file, or as plain data in `state`"


@dataclass(eq=False)
class Writer:
    """A step whose function may be changing the state."""

    id: str
    name: str
    before: Snapshot
    watch: Watch | None
    """For the undeclared fields."""
    repeats: bool
    thorough: Snapshot | None = None
    """For a step that a later run repeats, if `before` has only a sample of a field."""
    beside: list["Writer"] = field(default_factory=list)
    may_have_changed: bool = True
    delegations: int = 0
    """The running agents that the step has started before any change. Their steps are writers themselves."""
    version: list[int] = field(default_factory=list)
    values: dict[str, Any] = field(default_factory=dict)
    """The whole values of the fields that the step has stored with this version."""


class State:
    """One object in one run of a handler. All agents that get the object share this instance."""

    def __init__(self, job: Job, root: object) -> None:
        self._job, self._root = job, root
        self._lock = threading.RLock()
        self._declared, self._stored = Declaration(), StoredFields()
        self.is_watched = True
        """False if an agent has `state=False`."""
        self._writers: dict[str, Writer] = {}
        # Concurrent steps may reach the program in another order than they have ended. So changes have a version.
        self._epoch, self._count = run_of(job).delivery.task.continuation.journal.event_count, itertools.count()
        self._versions: dict[str, list[int]] = {}
        # What a later run will have when it applies the next changes.
        self._base = (UnboundedSnapshot if has_unbounded_hashes(job) else Snapshot)(root, self._declared.covers)
        self.fingerprint = digest(*self._base.texts.values())[:8]
        """Tells runs with equal prompts apart."""
        self.budgets = self._base.budgets
        fields = self._base.fields_of(root)
        self.names, self.amounts = subject_of(fields, deps_budget(job)), amounts_of(fields, deps_budget(job))
        self.subject = self.names + self.amounts
        self._thorough = self.fingerprint if has_unbounded_hashes(job) else ""

    def thorough_fingerprint(self) -> str:
        """Like `fingerprint`, but reads more of large deps. Both describe the deps before the first change."""
        if not self._thorough and fingerprint_of(self._root, Snapshot) == self.fingerprint:
            self._thorough = fingerprint_of(self._root, ThoroughSnapshot)
        return self._thorough or self.fingerprint

    def declare(self, option: StateOption) -> None:
        if option is None or isinstance(option, bool):
            self._declared.is_whole |= option is True
            self.is_watched &= option is not False
            return
        with self._lock:
            if not (names := set(option) - self._declared.names):
                return
            self._declared.names |= names
            now = self._snapshot(WATCHED_FIELDS)
            for name in names:
                self._declared.unchanged |= now.storable.get(name, {})
        fields = now.fields_of(self._root)
        for name in filter(now.is_opaque, sorted(option)):
            raise refuse(
                self._job, f"`state` names the field {name!r}, but a {type(fields[name]).__name__} can't be stored"
            )
        if WHOLE in fields or not isinstance(self._root, MutableMapping):
            for name in sorted(set(option) - fields.keys() - set(dir(self._root))):
                raise refuse(self._job, f"`state` names the field {name!r}, which {type(self._root).__name__} lacks")

    @property
    def has_declared_fields(self) -> bool:
        return self._declared.is_whole or bool(self._declared.names)

    def is_shared(self, name: str) -> bool:
        """Whether the numbers and lists in a field may be those of a cache, and so say nothing about a run."""
        value = fields_of(self._root, UNDECLARED_PARTS, [name]).get(name)
        is_unwatched = not (self.is_watched or is_scalar(kind_of(value)))
        return is_unwatched or outlives_run(self._job, [self._root, value])

    def has_changes(self, step_id: str) -> bool:
        """Whether the running step has changed a declared field."""
        with self._lock:
            writer = self._writers.get(step_id)
            return writer is not None and self.has_declared_fields and self._changed_by(writer)

    def hashes_of(self, names: Iterable[str]) -> dict[str, str]:
        now = self._snapshot()
        return {name: now.hash_of(name) for name in names}

    def thorough_hashes_of(self, names: Iterable[str]) -> dict[str, str]:
        now = self._thorough_snapshot()
        return {name: now.hash_of(name) for name in names}

    def begin(self, step_id: str, name: str, *, repeats: bool = False) -> None:
        """Called before each try of a step."""
        with self._lock:
            if writer := self._writers.get(step_id):
                writer.may_have_changed = True
                return
            # With `state=False`, the step is still a writer, because an agent inside it may declare fields.
            before = self._snapshot() if repeats or self.has_declared_fields else self._base
            writer = Writer(step_id, name, before, self._watch(), repeats, beside=self._others(step_id))
            if repeats and any(each.refused for each in before.budgets):
                writer.thorough = self._thorough_snapshot()
            if all(each.delegations for each in writer.beside):
                self._base = writer.before
            for other in writer.beside:
                other.beside.append(writer)
            self._writers[step_id] = writer

    def changes(self, step_id: str) -> Note:
        """Called after each try. Returns what the step must store. If a later run repeats it, that is only hashes."""
        with self._lock:
            if not (writer := self._writers.get(step_id)):
                return {}
            if not (writer.repeats or self.has_declared_fields):
                self._check_undeclared(writer, ())
                writer.may_have_changed = False
                return {}
            now = self._snapshot()
            if isinstance(writer.before, StateSnapshot):
                for name, value in writer.before.skipped_changes(now):
                    self._check_skipped(writer, name, value)
            changed = now.changed_since(writer.before)
            filled = self._new_hashes(writer.before, now, changed) if writer.repeats else {}
            edited = self._changes_outside_samples(writer, filled)
            self._check_undeclared(writer, filled | edited)
            names = list(filter(self._declared.covers, changed))
            writer.may_have_changed = bool(names)
            if not names:
                return {key: hashes for key, hashes in (("filled", filled), ("edited", edited)) if hashes}
            # A later run skips the steps inside this one.
            has_inner = run_of(self._job).scope().has_calls and not writer.beside
            try:
                changes = now.changes(names, writer.before if has_inner else self._base)
            except TypeError as error:
                advice = "list only fields with data in `state`"
                raise refuse(self._job, f"the step {writer.name!r} has changed state, but {error}: {advice}") from None
            self._base, version = now, [self._epoch, next(self._count)]
            self._versions |= dict.fromkeys(names, version)
            writer.version, writer.values = version, changes["values"]
            changes["values"] = {
                name: self._stored.compact(step_id, name, each) for name, each in writer.values.items()
            }
            beside = {each.id: each.name for each in writer.beside if each.may_have_changed and not each.delegations}
            return {"state": changes | {"beside": beside}, "version": version}

    def end(self, step_id: str, note: Note | None = None) -> None:
        """Only a step that has succeeded passes its `note`."""
        with self._lock:
            self._stored.forget(step_id)
            if (writer := self._writers.pop(step_id, None)) and note and note.get("version") == writer.version:
                self._stored.add(step_id, writer.values)

    def expect_discards(self, scope_id: str) -> None:
        """Called if steps of the scope may lose their records, although they have succeeded."""
        with self._lock:
            self._stored.forget(scope_id)

    def delegate(self, step_id: str) -> Writer | None:
        """Called when a step starts an agent. The caller must decrement `delegations` when the agent has ended."""
        with self._lock:
            if not (writer := self._writers.get(step_id)) or (self.has_declared_fields and self._changed_by(writer)):
                return None
            writer.delegations += 1
            return writer

    def replay(self, step_id: str, name: str, note: Note, *, has_failed: bool) -> None:
        """Applies what an earlier run of the step has stored."""
        version, changes = note["version"], note["state"]
        names = [*changes["values"], *changes["removed"]]
        with self._lock:
            now = self._snapshot()
            if version[0] < self._epoch and (conflict := self._conflict(step_id, names, changes["beside"], now)):
                raise refuse(self._job, f"the state after {name!r} can't be restored, as {conflict}: {SEQUENTIALLY}")
            names = [each for each in names if self._versions.get(each, []) < version]
            steps, stored = run_of(self._job).journal.steps, changes["values"]
            try:
                values = {each: self._stored.expand(each, stored[each], steps) for each in stored if each in names}
                apply_changes(self._root, now, changes | {"values": values}, names)
            except (LookupError, TypeError, ValueError) as error:
                raise refuse(self._job, f"the state after {name!r} can't be restored: {error}") from error
            self._versions |= dict.fromkeys(names, version)
            if not has_failed:
                self._stored.add(step_id, values)
            if self._writers:
                self._base = self._snapshot()

    def _conflict(self, step_id: str, names: list[str], beside: dict[str, str], now: Snapshot) -> str:
        for other_id, other in beside.items():
            if other_id not in run_of(self._job).journal.steps:
                return f"the step {other!r} has run beside it, and would repeat its changes"
        live = {name for name, version in self._versions.items() if version[0] == self._epoch}
        if any(not each.delegations for each in self._others(step_id)):
            live.update(now.changed_since(self._base))
        return "a concurrent step has changed that state first in this run" if live.intersection(names) else ""

    def _others(self, step_id: str) -> list[Writer]:
        return [each for each in self._writers.values() if not step_id.startswith(each.id)]

    def _changed_by(self, writer: Writer) -> bool:
        """What was recorded since the writer has begun is the work of other steps."""
        now = self._snapshot()
        return any(
            map(self._declared.covers, set(now.changed_since(writer.before)) & set(now.changed_since(self._base)))
        )

    def _snapshot(self, max_parts: int = UNDECLARED_PARTS) -> StateSnapshot:
        return StateSnapshot(self._root, self._declared, max_parts)

    def _thorough_snapshot(self) -> Snapshot:
        kind, _ = snapshot_types(self._job)
        return kind(self._root, lambda _: False)

    def _new_hashes(self, before: Snapshot, now: Snapshot, names: Iterable[str]) -> dict[str, str]:
        """Of undeclared fields. A change inside a queue or a client is an effect, and no reason to run again."""
        names = (name for name in names if not (self._declared.covers(name) or before.is_opaque(name)))
        return {name: new for name in names if (new := now.hash_of(name)) != before.hash_of(name)}

    def _changes_outside_samples(self, writer: Writer, filled: Container[str]) -> dict[str, str]:
        """The thorough hashes of the fields whose samples hide a change, such as one word of a long text."""
        if not (before := writer.thorough):
            return {}
        now = self._thorough_snapshot()
        return self._new_hashes(before, now, (name for name in now.changed_since(before) if name not in filled))

    def _watch(self) -> Watch | None:
        def undeclared() -> dict[str, Any]:
            fields = fields_of(self._root, WATCHED_FIELDS)
            return {name: each for name, each in fields.items() if not self._declared.covers(name)}

        is_needed = self.is_watched and not self._declared.is_whole and not is_resource(kind_of(self._root))
        return Watch(self._job, self._root, undeclared) if is_needed else None

    def _check_undeclared(self, writer: Writer, filled: Container[str]) -> None:
        """The step gets no record, so that it runs again when its field has been declared."""
        # A change may be that of a concurrent hook, which a later run repeats.
        if not (writer.watch and self.is_watched) or any(each.repeats for each in writer.beside):
            return
        for name in writer.watch.lost(lambda name: name in filled or self._declared.covers(name)):
            if not is_foreign_client(self._root, None):
                what, option = ("content", True) if name == WHOLE else (f"field {name!r:.80}", f"[{name!r:.80}]")
                cure = f"pass `state={option}` to the adapter" if self._has_only_data(name) else NO_DATA
                raise refuse(
                    self._job,
                    f"the step {writer.name!r} has changed the {what} of the agent's deps or context, which a later run "
                    f"would lack: {cure}; if it is only a cache, pass `state=False`",
                )

    def _check_skipped(self, writer: Writer, name: str, value: object) -> None:
        is_named = name == WHOLE or name in self._declared.names
        if (holds_resource if is_named else is_client)(value, self._root) or outlives_run(self._job, [value]):
            return
        cure = (
            "make it a data class, or move it out of the state" if is_named else "list the fields to store in `state`"
        )
        raise refuse(
            self._job,
            f"the step {writer.name!r} has changed a {type(value).__name__} in the field {name!r:.80}, which is not "
            f"stored, because it may be a client: {cure if self._has_only_data(name) else NO_DATA}",
        )

    def _has_only_data(self, name: str) -> bool:
        """False for a field with a DataFrame, an array or a client."""
        value = fields_of(self._root, UNDECLARED_PARTS, [name]).get(name)
        excluded = () if value is self._root else {id(self._root)}
        return all(map(is_readable, parts_in(value, excluded, Budget(UNDECLARED_PARTS))))


def fingerprint_of(root: object, kind: type[Snapshot]) -> str:
    return digest(*kind(root, lambda _: False).texts.values())[:8]


def state_for(job: Job, root: object, option: StateOption) -> State | None:
    """None for a value that can't change."""
    if root is None or isinstance(root, str | bytes | int | float):
        return None
    # A state refers to its job, so a weak dictionary of jobs would keep both for ever.
    states: dict[int, State] = vars(run_of(job)).setdefault("agent_states", {})
    state = states.get(id(root)) or states.setdefault(id(root), State(job, root))
    state.declare(option)
    return state
