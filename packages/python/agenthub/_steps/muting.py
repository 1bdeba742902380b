"""Knows which output readers have, so that a later run neither repeats nor loses any. Pure."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from agenthub._steps.ids import with_outer_ids
from agenthub.v1 import stream_pb2, task_pb2

Chunks = task_pb2.Content | stream_pb2.ChunkCount
"""One chunk, or several that the broker has omitted."""


def count_of(chunks: Iterable[Chunks]) -> int:
    return sum(each.count if isinstance(each, stream_pb2.ChunkCount) else 1 for each in chunks)


def after(chunks: Iterable[Chunks], count: int) -> list[task_pb2.Content]:
    """The chunks after the first `count`. A chunk without a value stands for those that the broker has omitted."""
    rest = []
    for each in chunks:
        count -= each.count if isinstance(each, stream_pb2.ChunkCount) else 1
        if count < 0:
            rest.append(task_pb2.Content(step=each.step) if isinstance(each, stream_pb2.ChunkCount) else each)
    return rest


@dataclass(frozen=True, slots=True)
class Mark:
    """The suspension up to which readers have the output of each scope.

    Example: a handler emits "Checking", and asks a question. After the answer, the replay emits "Checking" again, which
    readers already have. So the scope's chunks are dropped until it gets an outcome that it lacked at the suspension.
    """

    number: int = 0
    positions: dict[str, int] = field(default_factory=dict)
    is_premature: bool = False
    """The handler was still working, so readers may lack what it emits at its last position."""
    ended_waits: Sequence[str] = ()
    """See `Suspended.ended_waits`."""

    def covers(self, scope_id: str, handed: int, call_id: str, rank: int) -> bool:
        """Whether a scope is still before the mark after so many outcomes. The last has this id and event number."""
        # The position is not reached if the scope leaves out items that an earlier run has finished.
        return handed <= self.positions.get(scope_id, -1) and rank <= self.number and call_id not in self.ended_waits


class VisibleChunks:
    """The chunks that a reader has. Each is listed under its own step, and under each step around that."""

    def __init__(self) -> None:
        self._chunks: dict[str, list[Chunks]] = {}
        # For the steps with chunks since the last question: the length of their list at that question.
        self._committed: dict[str, int] = {}
        self._of_handler = self._committed_of_handler = 0

    def own_count(self, scope_id: str) -> int:
        """How many chunks a scope has emitted outside its steps."""
        return count_of(each for each in self.of(scope_id) if each.step == scope_id) if scope_id else self._of_handler

    def of(self, step_id: str) -> Sequence[Chunks]:
        return self._chunks.get(step_id, ())

    def has_uncommitted(self, step_id: str) -> bool:
        return step_id in self._committed

    def add(self, chunk: Chunks) -> None:
        self._of_handler += 0 if chunk.step else count_of([chunk])
        for step_id in with_outer_ids(chunk.step):
            chunks = self._chunks.setdefault(step_id, [])
            self._committed.setdefault(step_id, len(chunks))
            chunks.append(chunk)

    def commit(self) -> None:
        """Applies a question. Readers keep the chunks before it, even if the attempt fails."""
        self._committed_of_handler = self._of_handler
        self._committed.clear()

    def roll_back(self) -> None:
        """Applies a new attempt, at which readers discard the chunks since the last question."""
        self._of_handler = self._committed_of_handler
        for step_id, count in self._committed.items():
            del self._chunks[step_id][count:]
        self._committed.clear()
