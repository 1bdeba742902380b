"""Compares two runs of one handler. All SDKs have these rules."""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from typing import Literal, NamedTuple

# UUIDs, hashes and idempotency keys.
ID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32,}", re.IGNORECASE)
WORD = re.compile(r"[^\W_]+")
# A random token may contain any number of separators.
MASKED_WORDS = re.compile(r"[-_+/=.]*\*[-_+/=.*]*")
SHOWN_CHARACTERS = 200


class Fact(NamedTuple):
    """A step's outcome, a question, a sub-task or the result. Facts with one label are compared in any order.

    The journal keeps a `recorded` value, so a step may return a new one in each task. The `given` result of a sub-task
    and the `id` of a task are not compared. The handler computes a `derived` value from the others.
    """

    origin: Literal["recorded", "given", "id", "derived"]
    label: str
    text: str


Facts = Sequence[Fact]
# Pairs of the compared form and the text.
Compared = list[tuple[str, str]]


def differences(expected: Facts, actual: Facts, varying: Collection[str]) -> dict[str, str]:
    """A line for each label that differs. Ignores the values of the `varying` steps, and the handler's copies of them."""
    free = {
        label
        for origin, label, _ in (*expected, *actual)
        if origin == "given" or (origin == "recorded" and label in varying)
    }
    masked = {word for label in free for word in changed_words(words_of(expected, label), words_of(actual, label))}
    task_ids = sorted((text for origin, _, text in (*expected, *actual) if origin == "id"), key=len, reverse=True)
    task_id = re.compile("|".join(map(re.escape, task_ids)))

    def comparable(own: Facts, other: Facts) -> dict[str, Compared]:
        by_label = defaultdict[str, Compared](list)
        for origin, label, text in own:
            if origin in ("recorded", "derived"):
                form = "" if label in free else task_id.sub("<task>", text)
                form = ID.sub(lambda found: name_of_id(found[0], own, other), form)
                form = WORD.sub(lambda word: "*" if word[0] in masked else word[0], form)
                by_label[label].append((MASKED_WORDS.sub("*", form), text))
        return by_label

    first, second = comparable(expected, actual), comparable(actual, expected)
    lines = {}
    for label in first | second:
        missing, added = surplus(first[label], second[label]), surplus(second[label], first[label])
        if missing or added:
            lines[label] = f"\n  {label}: {added or 'none'} instead of {missing or 'none'}"
    return lines


def words_of(facts: Facts, label: str) -> list[str]:
    return WORD.findall(" ".join(sorted(fact.text for fact in facts if fact.label == label)))


def changed_words(first: list[str], second: list[str]) -> set[str]:
    """A number that has changed may also occur elsewhere in the other text, as the seconds and the month of a time."""
    pairs = zip(first, second, strict=True) if len(first) == len(second) else ()
    numbers = {word for a, b in pairs if a != b for word in (a, b) if not word.isalpha()}
    return set(first) ^ set(second) | numbers


def name_of_id(found: str, own: Facts, other: Facts) -> str:
    """A new id is named by the steps that have returned it. So an id that changes within a task is a difference."""
    sources = {label for origin, label, text in own if origin != "derived" and found in text}
    if not sources or any(found in fact.text for fact in other):
        return found
    return f"<{','.join(sorted(sources))}>"


def surplus(own: Compared, other: Compared) -> str:
    unmatched = Counter(form for form, _ in own) - Counter(form for form, _ in other)
    texts = dict(own)
    return ", ".join(repr(texts[form][:SHOWN_CHARACTERS]) for form in unmatched.elements())
