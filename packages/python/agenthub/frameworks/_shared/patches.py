"""Describes a JSON value by its difference from another one. Pure. Patches are stored data:

- `{"value": v}`: the value v.
- `{"suffix": s}`: the old text, followed by s.
- `{"members": {name: patch}, "removed": [name]}`: the old object with these changes.
- `{"items": [...]}`: a list. `[start, end]` is a range of old items, and a patch applies to the old item at its index.
"""

import json
from typing import Any

Patch = dict[str, Any]


def patch_of(old: Any, new: Any) -> Patch:
    """Compares JSON texts, because `==` ignores the order of members, and takes 1 for 1.0 and for True."""
    match old, new:
        case str(), str() if new.startswith(old):
            return {"suffix": new[len(old) :]}
        case list(), list():
            return {"items": items_of(old, new)}
        case dict(), dict() if list(new) == [name for name in old | new if name in new]:
            changed = (name for name in new if name not in old or not is_same(old[name], new[name]))
            members = {name: patch_of(old.get(name), new[name]) for name in changed}
            return {"members": members, "removed": [name for name in old if name not in new]}
    return {"value": new}


def is_same(old: object, new: object) -> bool:
    return old == new and identity_of(old) == identity_of(new)


def identity_of(value: object) -> object:
    return (value,) if isinstance(value, str) else json.dumps(value)


def items_of(old: list[Any], new: list[Any]) -> list[Any]:
    known = list(map(identity_of, old))
    starts = {each: index for index, each in reversed(list(enumerate(known)))}
    items: list[Any] = []
    for index, identity in enumerate(map(identity_of, new)):
        if items and isinstance(last := items[-1], list) and item_at(known, last[1]) == identity:
            last[1] += 1
        elif identity in starts:
            items.append([starts[identity], starts[identity] + 1])
        else:
            items.append(patch_of(item_at(old, index), new[index]))
    return items


def patched(old: Any, patch: Patch) -> Any:
    """Does not change `old`, but shares its parts."""
    if "suffix" in patch:
        return old + patch["suffix"]
    if "members" in patch:
        members = old | {name: patched(old.get(name), each) for name, each in patch["members"].items()}
        for name in patch["removed"]:
            del members[name]
        return members
    if "items" in patch:
        items: list[Any] = []
        for each in patch["items"]:
            items += old[slice(*each)] if isinstance(each, list) else [patched(item_at(old, len(items)), each)]
        return items
    return patch["value"]


def item_at(items: list[Any], index: int) -> Any:
    return items[index] if index < len(items) else None
