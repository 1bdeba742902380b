"""Writes a chunk of the AI SDK's UI message stream to the output of a task."""

import threading
from typing import Any
from weakref import WeakKeyDictionary

from agenthub._base.errors import PermanentError
from agenthub._base.futures import HubFuture
from agenthub._tasks.content import encode_content
from agenthub._workers.job import Job

PIECE_LENGTH = 16_384

# The pieces of a chunk must be consecutive, also if several threads of a handler emit.
LOCKS: WeakKeyDictionary[Job, threading.Lock] = WeakKeyDictionary()


def emit_part(job: Job, chunk: object) -> HubFuture[None]:
    """Emits a chunk of the UI message stream, such as `{"type": "data-weather", "data": ...}`, of any size.

    The chunk is a dictionary, or a Pydantic model such as a chunk of Pydantic AI's `VercelAIAdapter`. Like `Job.emit`,
    the call waits only while too much output is unacknowledged; in a coroutine, await it. Raises PermanentError if the
    chunk has no `type`, or is no JSON.
    """
    *first, last = pieces_of(fields_of(chunk))
    with LOCKS.setdefault(job, threading.Lock()):
        for piece in first:
            job.emit(piece)
        return job.emit(last)


def fields_of(chunk: Any) -> dict[str, Any]:
    if hasattr(chunk, "model_dump"):
        fields = chunk.model_dump(mode="json", by_alias=True, exclude_none=True)
        # The AI SDK refuses null in an optional field, but these fields are values of the program.
        chunk = {name: None for name in ("input", "output", "data") if hasattr(chunk, name)} | fields
    if not isinstance(chunk, dict) or not isinstance(chunk.get("type"), str):
        raise PermanentError(f"a part must be a dictionary with a `type`, not {chunk!r:.100}")
    return chunk


def pieces_of(chunk: dict[str, Any]) -> list[dict[str, Any]]:
    try:
        text = encode_content(chunk, "chunk").json
    except TypeError as error:
        raise PermanentError(str(error)) from None
    if len(text) <= PIECE_LENGTH:
        return [chunk]
    pieces: list[dict[str, Any]] = [
        {"type": "chunk-piece", "text": text[start : start + PIECE_LENGTH]}
        for start in range(0, len(text), PIECE_LENGTH)
    ]
    pieces[-1]["last"] = True
    return pieces
