"""Gives each run of an agent the number that it had in earlier runs of the handler. Pure."""

from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple


class Start(NamedTuple):
    """The number of a run, with the hashes of what it has begun with."""

    number: int
    prompt: str
    deps: str


class Swapped(Exception):
    """A run with another prompt has taken the number of this one."""


class Numbering:
    """The runs of one agent in one scope. A prompt may contain the time, so an unknown one goes by the order."""

    def __init__(self, recorded: Iterable[Start] = ()) -> None:
        self._recorded = {each.number: each for each in recorded}
        self._by_prompt: defaultdict[str, list[Start]] = defaultdict(list)
        for each in sorted(self._recorded.values()):
            self._by_prompt[each.prompt].append(each)
        self._taken: dict[int, Start] = {}
        self._lowest_free = 1
        self.unstored: dict[int, Start] = {}
        """The starts that the journal lacks."""
        self.has_guessed = False
        """Whether a run has taken a number that was recorded for another prompt."""

    def start(self, prompt: str, deps: str) -> Start:
        """Raises Swapped."""
        own = self._by_prompt.get(prompt, [])
        if free := [each for each in own if each.number not in self._taken]:
            number = min(free, key=lambda each: each.deps != deps).number
        elif any(self._taken[each.number].prompt != prompt for each in own):
            raise Swapped
        else:
            while self._lowest_free in self._taken:
                self._lowest_free += 1
            number = self._lowest_free
            self.has_guessed |= number in self._recorded
        start = self._taken[number] = Start(number, prompt, deps)
        if number not in self._recorded:
            self.unstored[number] = start
        return start
