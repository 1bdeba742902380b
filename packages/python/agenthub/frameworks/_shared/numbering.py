"""Gives each run of an agent the number that it had in earlier runs of the handler. Pure."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple


class Start(NamedTuple):
    """The number of a run, with the hashes of what it has begun with."""

    number: int
    prompt: str
    deps: str

    @property
    def subject(self) -> list[str]:
        """Before its dot, each hash ignores what may rightly change, such as the time."""
        return [each.partition(".")[0] for each in (self.prompt, self.deps)]


class Input(NamedTuple):
    """The hashes of what a run is about. Unlike a `Start`, they survive new instructions, models and tools."""

    given: str
    bound: list[str]
    """Of the names and ids to which the tools are bound."""
    names: str = ""
    """Like `given`, but without the `amounts`."""
    amounts: Mapping[str, str] = {}
    """By field of the deps: its numbers and lists."""
    is_shared: Callable[[str], bool] = lambda _: False

    def matches(self, other: "Input | None") -> bool:
        """Tools may have been added or removed."""
        if not other or (self.given != other.given and not self._differs_in_caches(other)):
            return False
        return set(self.bound) <= set(other.bound) or set(other.bound) <= set(self.bound)

    def _differs_in_caches(self, other: "Input") -> bool:
        changed = dict(self.amounts.items() ^ other.amounts.items())
        return self.names == (other.names or other.given) and all(map(self.is_shared, changed))


class DepsHashes(NamedTuple):
    """The two hashes that a `Start` may have. They differ only for large deps."""

    sampled: str
    thorough: Callable[[], str]
    prefers_thorough: bool
    """Whether a new `Start` gets the thorough hash. That is not worth its time if it is a sample too."""
    unread: list[object]
    """The texts that the sampled hash does not cover."""


class Swapped(Exception):
    """A run with another prompt has taken the number of this one."""


class Numbering:
    """The runs of one agent in one scope. A prompt may contain the time, so an unknown one goes by the order."""

    def __init__(self, recorded: Iterable[Start] = (), inputs: Mapping[int, Input] | None = None) -> None:
        """`inputs` are by number. A journal may have starts without them."""
        self._inputs = inputs or {}
        self._recorded = {each.number: each for each in recorded}
        self._by_prompt: defaultdict[str, list[Start]] = defaultdict(list)
        for each in sorted(self._recorded.values()):
            self._by_prompt[each.prompt].append(each)
        self._taken: dict[int, Start] = {}
        self._lowest_free = 1
        self.unstored: dict[int, Start] = {}
        """The starts that the journal lacks."""
        self.has_guessed = False
        """Whether a run has taken a number that was recorded for other deps, or for a prompt that differs in more than times."""

    def hash_for(self, prompt: str, deps: DepsHashes) -> str:
        """The hash that an earlier run has recorded, or else the preferred one."""
        free = {each.deps for each in self._by_prompt.get(prompt, []) if each.number not in self._taken}
        if deps.sampled in free:
            return deps.sampled
        if deps.prefers_thorough:
            return deps.thorough()
        return thorough if free and (thorough := deps.thorough()) in free else deps.sampled

    def start(self, prompt: str, deps: str, input: Input | None = None) -> Start:
        """Raises Swapped."""
        number = self._number_for(prompt, deps, input)
        start = self._taken[number] = Start(number, prompt, deps)
        if number not in self._recorded:
            self.unstored[number] = start
        return start

    def has_other_subject(self, start: Start, input: Input) -> bool:
        """Whether the recorded run with this number was about something else."""
        has_changed = self._recorded.get(start.number, start).subject != start.subject
        return has_changed and not input.matches(self._inputs.get(start.number))

    def _number_for(self, prompt: str, deps: str, input: Input | None) -> int:
        while self._lowest_free in self._taken:
            self._lowest_free += 1
        similar = self._by_prompt.get(prompt, [])
        equal = [each for each in similar if each.deps == deps]
        # Deps may differ between runs of the handler, so they count only where the prompt is not enough.
        own = equal or (similar if len({each.deps for each in similar}) == 1 else [])
        if free := [each.number for each in own if each.number not in self._taken]:
            return free[0]
        if any(self._taken[each.number] != each for each in equal) or any(
            self._taken[each.number].prompt != prompt for each in own
        ):
            raise Swapped
        if self._lowest_free in self._recorded:
            edited = [number for number, each in self._inputs.items() if each.matches(input)]
            if len(edited) == 1 and edited[0] not in self._taken:
                return edited[0]
            recorded = self._recorded[self._lowest_free]
            self.has_guessed |= (recorded.subject[0], recorded.deps) != (prompt.partition(".")[0], deps)
        return self._lowest_free
