"""Keeps the unset fields of models unset, so that a partial update erases nothing.

A payload omits an unset None. Another default is sent, because a receiver without the model can't know it, and a result
has all the keys of its schema. A header lists the unset fields for a receiver with a model.
"""

import base64
import contextlib
import json
import zlib
from collections.abc import Callable
from typing import Any

from agenthub._payloads.members import has_instances, members_of, unwrapped
from agenthub._payloads.models import fields_of
from agenthub._payloads.tables import is_row
from agenthub._payloads.values import encode

HEADER = "agenthub-unset"
OMITTED, DEFAULT = 1, 2
# Has the shape of the JSON value, with OMITTED or DEFAULT for each unset field. 0 where nothing is unset.
Unset = Any
# The errors of marks that don't have the shape of the payload.
MISMATCH = LookupError, RecursionError, TypeError, ValueError


def unset_in(value: Any, data: object, nulls: int = OMITTED) -> Unset:
    """`data` is the JSON form of the value. `nulls` is the mark of an unset None."""
    if not isinstance(data, (dict, list)) or not has_instances(value := unwrapped(value)):
        return 0
    fields = fields_of(value)
    # A row that was read from its database has no set fields.
    given = fields if is_row(value) else getattr(value, "__pydantic_fields_set__", fields)
    is_required = getattr(value, "model_config", {}).get("json_schema_serialization_defaults_required")
    marks = {}
    for key, name, part in members_of(value, data):
        if name in given or name not in fields:
            marks[key] = unset_in(part, data[key], nulls)
        else:
            marks[key] = nulls if data[key] is None and fields[name].default is None and not is_required else DEFAULT
    if not any(marks.values()):
        return 0
    return list(marks.values()) if isinstance(data, list) else {key: mark for key, mark in marks.items() if mark}


def for_omitted(data: Any, unset: Unset, change: Callable[[dict[str, Any], str], object]) -> Any:
    for key, mark in marks_of(unset):
        if mark == OMITTED:
            change(data, key)
        elif isinstance(mark, (dict, list)):
            for_omitted(data[key], mark, change)
    return data


def marks_of(unset: Unset) -> Any:
    return enumerate(unset) if isinstance(unset, list) else (unset or {}).items()


def without_nulls(payload: bytes, unset: Unset) -> bytes:
    return json.dumps(for_omitted(json.loads(payload), unset, dict.pop)).encode() if unset else payload


def with_nulls(payload: bytes, unset: Unset) -> bytes:
    return json.dumps(for_omitted(json.loads(payload), unset, dict.setdefault)).encode()


def as_sent(payload: bytes, unset: Unset) -> tuple[bytes, dict[str, str]]:
    """The payload without its nulls, and its headers. With the checksum, a header that was copied has no effect."""
    if not unset:
        return payload, {}
    listed = [zlib.crc32(payload := without_nulls(payload, unset)), unset]
    return payload, {HEADER: base64.b64encode(zlib.compress(json.dumps(listed).encode())).decode()}


def listed_in(headers: Any, payload: bytes | None = None) -> Unset:
    """With a payload: nothing, unless the header is for that payload."""
    try:
        packed = base64.b64decode(headers[HEADER]) if HEADER in headers else b""
        # The sender may be anyone, and the marks are not much larger than the payload.
        limit = 0 if payload is None else 100 * len(payload) + 65_536
        checksum, unset = json.loads(zlib.decompressobj().decompress(packed, limit)) if packed else (0, 0)
    except (*MISMATCH, zlib.error):
        return 0
    return unset if payload is None or checksum == zlib.crc32(payload) else 0


def encode_sent(value: object, name: str, nulls: int = OMITTED) -> tuple[bytes, str, Unset]:
    """Like `encode`, with the unset fields. The payload still has its nulls."""
    payload, content_type = encode(value, name)
    is_dumped = content_type == "application/json" and not isinstance(value, bytes) and has_instances(value)
    return payload, content_type, unset_in(value, json.loads(payload), nulls) if is_dumped else 0


def omit_nulls(task: Any) -> None:
    """Completes a task. The id of a sub-task derives from the payload before this, which is the same in all releases."""
    if unset := listed_in(task.headers):
        with contextlib.suppress(*MISMATCH):
            if listed_in(task.headers, sparse := without_nulls(task.payload, unset)):
                task.payload = sparse


def mark_unset(value: object, unset: Unset) -> None:
    """Changes the models of a parsed value."""
    if not isinstance(unset, (dict, list)):
        return
    marks, fields = dict(marks_of(unset)), fields_of(value := unwrapped(value))
    for key, name, part in members_of(value, unset):
        if marks[key] not in (OMITTED, DEFAULT):
            mark_unset(part, marks[key])
        elif name in fields and not fields[name].is_required() and not is_row(value):
            getattr(value, "__pydantic_fields_set__", set()).discard(name)
