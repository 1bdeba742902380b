"""The recorded calls that one execution of a scope has yet to repeat. Pure."""

from collections import Counter, defaultdict
from collections.abc import Iterable

from agenthub._steps.progress import RecordedCall

SUBTASK_METHODS = "request", "publish", "cleanup"

Group = tuple[str, str]
"""Calls that differ only in their keys are the items of one group."""


def group_of(method: str, name: str) -> Group:
    return "subtask" if method in SUBTASK_METHODS else method, name


class DueCalls:
    """Example: a loop over the unpaid orders calls other keys in each run. So it may leave out the calls of other keys."""

    def __init__(self, recorded: Iterable[RecordedCall]) -> None:
        self.by_id = {call.id: call for call in recorded}
        # Those that belong to no item, and by group those of the items that the execution has begun.
        self._begun: defaultdict[Group, dict[str, RecordedCall]] = defaultdict(dict)
        self._used_keys: set[str] = set()
        self._firm: dict[str, RecordedCall] = {}
        self._by_key: defaultdict[str, list[RecordedCall]] = defaultdict(list)
        self._due_items: Counter[Group] = Counter()
        self._skipped: set[Group] = set()
        self._questions = {call.id for call in self.by_id.values() if call.method in ("ask", "receive")}
        for call in self.by_id.values():
            # The record of a sleep lacks its key.
            if call.key or call.method == "sleep":
                self._by_key[call.key].append(call)
                self._due_items[group_of(call.method, call.name)] += 1
            elif call.name or call.method != "step":
                self._firm[call.id] = call

    def called(self, call_id: str, label: tuple[str, str], key: str, *, is_own: bool) -> bool:
        """Returns whether the call is an item that may start at once: its group has a record.

        While a question is due, another key may be a random one, whose effect the answer has not approved.
        """
        self.remove(call_id)
        if not key or not self.by_id:
            return False
        for each in () if key in self._used_keys else self._by_key.get(key, ()):
            if each.id in self.by_id:
                self._begun[group_of(each.method, each.name)][each.id] = each
        self._used_keys.add(key)
        is_item = is_own and (group := group_of(*label)) in self._due_items
        if is_item and label[0] == "sleep":
            # A sleep that is left out has no effect.
            for each in self._by_key.pop("", ()):
                self.remove(each.id)
        elif is_item and self._due_items[group]:
            self._skipped.add(group)
        return is_item and not self._questions

    def remove(self, call_id: str) -> None:
        if not (call := self.by_id.pop(call_id, None)):
            return
        self._firm.pop(call_id, None)
        self._questions.discard(call_id)
        if call.key or call.method == "sleep":
            self._due_items[group := group_of(call.method, call.name)] -= 1
            self._begun[group].pop(call_id, None)
            if not self._due_items[group]:
                self._skipped.discard(group)

    def blocker(self, key: str = "") -> RecordedCall | None:
        """A call that must precede a new call with this key, or the return."""
        if calls := self._firm if self._skipped else self.by_id:
            return next(iter(calls.values()))
        if key:
            return next((each for each in self._by_key.get(key, ()) if each.id in self.by_id), None)
        begun = (calls for group, calls in self._begun.items() if group not in self._skipped)
        return next((each for calls in begun for each in calls.values()), None)
