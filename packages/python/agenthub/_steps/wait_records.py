"""Folds the waits, and their inputs."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

from agenthub._steps.ids import scope_of, with_outer_ids
from agenthub.v1 import stream_pb2, task_pb2


@dataclass(slots=True)
class RecordedWait:
    """A wait that was opened, and not withdrawn."""

    opened: stream_pb2.WaitOpened
    is_concurrent: bool
    end_number: int = 0
    """0 while the wait is open."""
    input_numbers: Sequence[int] = ()
    json_input_numbers: Sequence[int] = ()
    ended: stream_pb2.WaitEnded | None = None
    is_traced: bool = False
    """Keeps the next try of the step around it from repeating its span."""

    @property
    def is_timer(self) -> bool:
        return self.opened.kind in (stream_pb2.WAIT_KIND_SLEEP, stream_pb2.WAIT_KIND_RETRY)

    @property
    def sleeps_before(self) -> int:
        return self.opened.sleeps_before


class WaitRecords:
    def __init__(self) -> None:
        self.by_id: dict[str, RecordedWait] = {}
        self.inputs: dict[int, task_pb2.Input] = {}
        """By event number."""
        self.untaken: defaultdict[str, set[int]] = defaultdict(set)
        """The numbers of the early inputs that no wait has, by name."""
        self.answered: defaultdict[str, set[str]] = defaultdict(set)
        """For each step: the questions that have ended in its current try."""
        self._taken: set[int] = set()
        # For each step: the waits inside it, at any depth, whose outcomes the handler may not have got.
        self._undelivered: defaultdict[str, set[str]] = defaultdict(set)
        # For each scope: its last wait, if that was opened alone.
        self._alone: dict[str, RecordedWait] = {}

    def add_input(self, number: int, event: stream_pb2.StreamEvent) -> None:
        """Ignores other events."""
        if event.HasField("input"):
            self.inputs[number] = event.input
        elif event.HasField("early_input"):
            self.inputs[number] = event.early_input
            if number not in self._taken:
                self.untaken[event.early_input.name].add(number)

    def open(self, opened: stream_pb2.WaitOpened) -> None:
        scope_id = scope_of(opened.id)
        self.note_call(scope_id, opened.id)
        wait = self.by_id[opened.id] = RecordedWait(opened, opened.concurrent)
        if not opened.concurrent:
            self._alone[scope_id] = wait
        for step_id in with_outer_ids(scope_id):
            self._undelivered[step_id].add(opened.id)

    def end(self, number: int, ended: stream_pb2.WaitEnded) -> None:
        if not (wait := self.by_id.get(ended.id)):
            return
        name = wait.opened.input_name
        if ended.end == stream_pb2.WAIT_END_WITHDRAWN:
            self.untaken[name].update(wait.input_numbers if name else ())
            self.forget(ended.id)
        elif not wait.end_number:
            wait.ended, wait.end_number = ended, number
            wait.input_numbers = ended.input_numbers if ended.end == stream_pb2.WAIT_END_INPUT else ()
            wait.json_input_numbers = ended.json_input_numbers
            self._taken.update(wait.input_numbers)
            self.untaken[name].difference_update(wait.input_numbers)
            if wait.opened.kind == stream_pb2.WAIT_KIND_ASK and (step_id := scope_of(ended.id)):
                self.answered[step_id].add(ended.id)

    def taken_input(self, wait: RecordedWait, number: int) -> task_pb2.Input:
        """The input with this event number, as the schema of the wait reads it."""
        if number not in wait.json_input_numbers:
            return self.inputs[number]
        taken = task_pb2.Input()
        taken.CopyFrom(self.inputs[number])
        taken.content.json = taken.content.text
        return taken

    def forget(self, wait_id: str) -> None:
        if self.by_id.pop(wait_id, None):
            self.answered[scope_of(wait_id)].discard(wait_id)
            self.note_delivery(wait_id)

    def note_call(self, scope_id: str, call_id: str) -> None:
        """A record of another call shows that an open wait is concurrent, and that an ended one was delivered."""
        if (wait := self._alone.pop(scope_id, None)) and wait.opened.id != call_id:
            if wait.end_number:
                self.note_delivery(wait.opened.id)
            else:
                wait.is_concurrent = True

    def note_delivery(self, wait_id: str) -> None:
        for step_id in with_outer_ids(scope_of(wait_id)):
            self._undelivered[step_id].discard(wait_id)

    def end_try(self, step_id: str) -> None:
        self.answered.pop(step_id, None)
        for wait_id in self.undelivered_in(step_id):
            self.note_delivery(wait_id)

    def undelivered_in(self, step_id: str) -> list[str]:
        return sorted(self._undelivered.get(step_id, ()))
