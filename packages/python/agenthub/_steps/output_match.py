"""Compares the chunks of a run with those that a new attempt would make readers discard. Pure."""

from collections import deque
from collections.abc import Sequence

from agenthub._steps.ids import with_outer_ids
from agenthub.v1 import stream_pb2, task_pb2


def tentative_start(events: Sequence[stream_pb2.StreamEvent]) -> int:
    """The index from which a new attempt discards the output."""
    index = len(events)
    while index and events[index - 1].WhichOneof("event") not in ("question", "attempt"):
        index -= 1
    return index


class OutputMatch:
    """If a run begins with all the chunks that readers have, it need not store them again."""

    def __init__(self, events: Sequence[stream_pb2.StreamEvent]) -> None:
        self.matched: list[task_pb2.Content] = []
        """The chunks of the run so far."""
        self.steps: set[str] = set()
        """The steps of which readers have chunks, and the steps around them."""
        self._concurrent = {event.step.id for event in events if event.step.concurrent}
        # The chunks to come. Each concurrent step has its own queue, because it may overtake others.
        self._expected: dict[str, deque[task_pb2.Content]] = {}
        for event in events[tentative_start(events) :]:
            if event.HasField("output"):
                self._expected.setdefault(self._branch_of(event.output), deque()).append(event.output)
                self.steps.update(with_outer_ids(event.output.step))

    @property
    def is_complete(self) -> bool:
        return not self._expected

    def take(self, chunk: task_pb2.Content) -> bool:
        """Takes the next chunk of the run, if readers have it."""
        chunks = self._expected.get(branch := self._branch_of(chunk))
        if not chunks or compared(chunks[0]) != compared(chunk):
            return False
        chunks.popleft()
        if not chunks:
            del self._expected[branch]
        self.matched.append(chunk)
        return True

    def _branch_of(self, chunk: task_pb2.Content) -> str:
        return next((each for each in with_outer_ids(chunk.step) if each in self._concurrent), "")


def compared(chunk: task_pb2.Content) -> tuple[object, ...]:
    return chunk.step, chunk.content_type, chunk.WhichOneof("value"), chunk.text, chunk.json, chunk.data
