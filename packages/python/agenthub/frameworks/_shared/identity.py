"""Keeps the steps of the runs of an agent apart, in the same way in every run of the handler."""

import contextlib
import threading
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextvars import ContextVar

from agenthub._base.arguments import invalid
from agenthub._base.digests import digest
from agenthub._steps.ids import scope_of
from agenthub._steps.notes import Note, note_of
from agenthub._workers.job import Job
from agenthub._workers.steps.scope import current_scope
from agenthub.frameworks._keys import UniqueKeys, bounded_key, state_of
from agenthub.frameworks._shared.budgets import Budget
from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.changes import hold_or_refuse, note_change
from agenthub.frameworks._shared.fingerprints import prompt_hash
from agenthub.frameworks._shared.numbering import DepsHashes, Input, Numbering, Start, Swapped
from agenthub.frameworks._shared.refusals import began_in_version_1, refuse, run_of
from agenthub.frameworks._shared.snapshots import Snapshot, ThoroughSnapshot, UnboundedSnapshot

ADVICE = "start each run inside `with agenthub.frameworks.run_key(...)`"
# A record also names other runs that have no record yet, because a crash may cut off their first steps.
MAX_OTHER_STARTS = 32
MAX_BOUND_VALUES = 32
SUBJECT_VALUES = 2000

# With the step in which the key was given. The agents in the run's tools have their own scopes.
current_key: ContextVar[tuple[object, str]] = ContextVar("agenthub.run_key", default=(None, ""))


@contextlib.contextmanager
def run_key(key: str) -> Iterator[None]:
    """Identifies the agent runs that start in the block by this key, instead of their prompts and their order.

    A run needs that if its prompt or its deps may differ between the runs of the handler, as with the current date.
    """
    if not isinstance(key, str) or not key:
        raise invalid("the key of a run", "a text that is not empty", key)
    with setting(current_key, (current_scope.get(), joined_key(key))):
        yield


def joined_key(key: str) -> str:
    scope, outer = current_key.get()
    escaped = key.translate({ord(each): f"%{ord(each):X}" for each in "%#/,"})
    return ",".join(filter(None, (outer if scope is current_scope.get() else "", escaped)))


class Series:
    """The runs with one agent and one key."""

    def __init__(self, name: str, notes: list[Note]) -> None:
        starts = (Start(*each) for note in notes for each in note["runs"][name])
        inputs = ([*note["input"], *note.get("amounts", ())] for note in notes if "input" in note)
        self.numbering = Numbering(starts, {number: Input(*hashes) for number, *hashes in inputs})
        self.running: set[int] = set()
        self.has_overlapped = False
        self.unread: dict[tuple[str, str], list[object]] = {}
        """By the hashes of a start: the texts that those hashes may not cover."""
        self.shared_keys: defaultdict[str, UniqueKeys] = defaultdict(UniqueKeys)
        """In replay version 1, the runs have no numbers, and so draw their keys from one sequence."""


class ScopeRuns:
    """The runs in one execution of a handler or of a step."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self._recorded: dict[str, list[Note]] | None = None
        self._series: dict[str, Series] = {}

    def series(self, job: Job, name: str) -> Series:
        if self._recorded is None:
            self._recorded = notes_by_series(job)
        if name not in self._series:
            self._series[name] = Series(name, self._recorded.get(name, []))
        return self._series[name]


def notes_by_series(job: Job) -> dict[str, list[Note]]:
    run, notes = run_of(job), defaultdict[str, list[Note]](list)
    scope_id = run.scope().id
    for step_id, step in run.journal.steps.copy().items():
        if scope_of(step_id) == scope_id:
            for name in (note := note_of(step)).get("runs", ()):
                notes[name].append(note)
    return notes


def has_unbounded_hashes(job: Job) -> bool:
    """Whether the journal's hashes cover deps of any size. Its first note of `runs` then lacks `input`."""
    run = run_of(job)
    if "has_unbounded_hashes" not in vars(run):
        notes = map(note_of, run.journal.steps.copy().values())
        vars(run)["has_unbounded_hashes"] = next(("input" not in each for each in notes if "runs" in each), False)
    return bool(vars(run)["has_unbounded_hashes"])


def snapshot_types(job: Job) -> tuple[type[Snapshot], type[Snapshot]]:
    """The type with which this run hashes what a hook changes, and the type that an earlier run may have used."""
    return UnboundedSnapshot if has_unbounded_hashes(job) else ThoroughSnapshot, Snapshot


def deps_budget(job: Job) -> Budget:
    """For what a run's deps say about its subject."""
    return Budget() if has_unbounded_hashes(job) else Budget(SUBJECT_VALUES)


class Identity:
    """The keys of one run's steps. Those of an agent's first run have no suffix."""

    def __init__(
        self,
        job: Job,
        agent: str,
        prompt: object,
        deps: DepsHashes,
        input: Input,
        key: str,
        *,
        is_always_numbered: bool,
    ) -> None:
        key, runs = joined_key(key), state_of(job, "", ScopeRuns)
        self.began_in_version_1 = began_in_version_1(job)
        self._name, self._lock = digest(agent, key)[:12], runs.lock
        hashed, self._input = prompt_hash(prompt), input
        subject = f"runs of the agent {agent!r}" if agent else "runs of agents without a name"
        with self._lock:
            series = self._series = runs.series(job, self._name)
            try:
                self._start = series.numbering.start(hashed, series.numbering.hash_for(hashed, deps), input)
            except Swapped:
                raise hold_or_refuse(job, f"{subject} have started in another order than before", ADVICE) from None
            unread = series.unread.setdefault(self._start[1:], deps.unread)
            if unread != deps.unread and self._start.number in series.numbering.unstored:
                raise refuse(job, f"two {subject} differ only in deps that are too large to compare: {ADVICE}")
            series.has_overlapped |= bool(series.running)
            series.running.add(number := self._start.number)
        is_shared = self.began_in_version_1 and not (is_always_numbered or key)
        if series.has_overlapped and is_shared:
            raise refuse(job, f"two {subject} run at the same time in a journal of replay version 1: {ADVICE}")
        if series.has_overlapped and series.numbering.has_guessed:
            note_change(job, f"concurrent {subject} have other prompts or deps than their records", ADVICE)
        elif not key and series.numbering.has_other_subject(self._start, input):
            cure = f'if that is intended, {ADVICE} in a new version, and pass on_change="continue" for this task'
            note_change(job, f"one of the {subject} has another prompt or other deps than its record", cure)
        self.suffix = (key and f"@{key}") + ("" if is_shared or number == 1 else f"#{number}")
        self._keys = series.shared_keys if is_shared else defaultdict[str, UniqueKeys](UniqueKeys)
        self._counts: Counter[str] = Counter()
        self._is_stored = False

    def counted_key(self, name: str) -> str:
        """The key for the next of the run's steps with this name, which must follow each other."""
        with self._lock:
            self._counts[name] += 1
            return self.suffix and bounded_key(f"{self.suffix}/{self._counts[name]}")

    def call_key(self, text: str, kind: str = "tool") -> str:
        """A key that no other call of this kind has. Some providers repeat their ids in every turn."""
        with self._lock:
            return self._qualified(self._keys[kind].next(text))

    def peek_call_key(self, text: str, kind: str = "tool") -> str:
        """The key that `call_key` would return."""
        return self._qualified(self._keys[kind].peek(text))

    def end(self) -> None:
        self._series.running.discard(self._start.number)

    def _qualified(self, key: str) -> str:
        return bounded_key(f"{self.suffix}/{key}") if self.suffix else key

    def _starts_to_store(self) -> Note:
        if self._is_stored:
            return {}
        with self._lock:
            others = list(self._series.numbering.unstored.values())[:MAX_OTHER_STARTS]
        own = [self._start.number, self._input.given, self._input.bound[:MAX_BOUND_VALUES]]
        note: Note = {"runs": {self._name: sorted({self._start, *others})}, "input": own}
        if 0 < len(self._input.amounts) <= MAX_BOUND_VALUES:
            note["amounts"] = [self._input.names, self._input.amounts]
        return note

    def _note_stored(self, note: Note) -> None:
        with self._lock:
            self._is_stored = True
            for number, *_ in note.get("runs", {}).get(self._name, ()):
                self._series.numbering.unstored.pop(number, None)
