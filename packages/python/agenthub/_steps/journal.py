"""Folds the events of a task into what a new run of its handler needs."""

import sys
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

import grpc

from agenthub._base.errors import HubError
from agenthub._steps.entries import Entries
from agenthub._steps.ids import scope_of, with_outer_ids
from agenthub._steps.muting import Chunks, Mark, VisibleChunks, after, count_of
from agenthub._steps.parts import ResultParts
from agenthub._steps.progress import MARKER_PREFIX, Progress
from agenthub._steps.version_1 import Version1Waits
from agenthub._steps.wait_records import WaitRecords
from agenthub.v1 import stream_pb2, task_pb2


@dataclass(slots=True)
class RecordedStep:
    """A step that has ended, and does not run again."""

    number: int
    result: bytes
    """A serialized `Content`, or empty for no value."""
    error: stream_pb2.StepError | None
    chunks: Sequence[Chunks]
    """The output of the step, including that of the steps inside it."""
    is_concurrent: bool
    sleeps_before: int
    duration_ms: int


@dataclass(slots=True)
class Tries:
    """The failures of one step."""

    ever: int = 0
    counted: int = 0
    """Those since the last discard, without the postponed ones."""
    delay_ms: int = 0
    """The delay after the last one."""
    at_ms: int = 0
    was_postponed: bool = False
    """The step has waited for the end of an outage since the last discard."""
    postponed: int = 0
    """The number of such tries since an inner step last succeeded."""
    outage_since_ms: int = 0
    outage_lasted_ms: int = 0
    """The time from the first of those tries to the end of the last one's delay."""
    error: stream_pb2.StepError | None = field(default=None, compare=False)
    """The last one, even if it was discarded."""

    def after(self, failed: stream_pb2.Step) -> "Tries":
        tries = replace(self, ever=self.ever + 1, at_ms=failed.at_ms, error=failed.error)
        if failed.HasField("retry_after_ms") and failed.error.HasField("outage_ms"):
            # The delay passes at the broker, before the next delivery.
            since_ms = self.outage_since_ms or failed.at_ms
            lasted_ms = max(failed.at_ms - since_ms, 0) + failed.retry_after_ms
            tries = replace(tries, outage_since_ms=since_ms, outage_lasted_ms=lasted_ms)
            return replace(tries, was_postponed=True, postponed=self.postponed + 1, delay_ms=0)
        return replace(tries, counted=self.counted + 1, delay_ms=failed.retry_after_ms)


def fold(events: Iterable[stream_pb2.StreamEvent], continues_attempt: bool) -> "Journal":
    """The journal for the events from the first one. Raises HubError with DATA_LOSS if they are incomplete."""
    journal = Journal()
    for event in events:
        journal.add(event)
    journal.begin_run(continues_attempt)
    return journal


class Journal:
    """What earlier runs of a handler have done. A run adds those of its own records that a later try may need."""

    def __init__(self) -> None:
        self.count = 0
        self.steps: dict[str, RecordedStep] = {}
        self.tries: dict[str, Tries] = {}
        self.entries: defaultdict[str, Entries] = defaultdict(Entries)
        """By scope."""
        self.wait_records = WaitRecords()
        self.progress = Progress()
        self.inputs: list[task_pb2.Input] = []
        """The answers to the questions of `suspend`."""
        self.chunks = VisibleChunks()
        self.mark = Mark()
        self.idle_positions: set[int] = set()
        """The positions at which the handler has awaited only sub-tasks."""
        self.quiet_ms: dict[int, list[int]] = {}
        """What the premature suspensions have asked for, by the number of outcomes before them."""
        self.last_id = ""
        self.last_number = 0
        """Of the last step or wait of earlier runs, which have continued after all others."""
        self.progress_number = 0
        """The number of the last event that shows progress of the handler in an earlier run."""
        self._last_progress = 0
        self.rejections: dict[str, int] = {}
        """How many results of each step the handler has rejected."""
        self.has_cost = self.has_omitted_output = False
        self.step_replay_number = 0
        """The number of the last event of a replay from a step, or 0."""
        self.latest_at_ms = 0
        """The broker's time of the latest step. A worker's clock may differ, so durations end at this time."""
        self._parts = ResultParts()
        self._version_1 = Version1Waits()
        self._question_mark = self.mark
        # The step of the last question. `suspend` has the step ''.
        self._last_question = ""
        # The number of the last event of each step and wait.
        self._numbers: dict[str, int] = {}

    def add(self, event: stream_pb2.StreamEvent) -> None:
        number = self.count = self.count + 1
        wait_events = self._version_1.events_for(number, event)
        if wait_events and not event.HasField("input"):
            # Such a suspension has no position. Readers have all that the handler emits before the outcome of this wait.
            self.mark = Mark(number - 1, {"": sys.maxsize})
        self._apply(number, event)
        for each in wait_events:
            self._apply(number, each)

    def _apply(self, number: int, event: stream_pb2.StreamEvent) -> None:
        if (kind := event.WhichOneof("event")) in ("step", "wait_opened", "hand_over", "suspended"):
            self._last_progress = number
        match kind:
            case "output":
                self.chunks.add(event.output)
            case "omitted_output":
                self.count, self.has_omitted_output = event.omitted_output.last_number, True
                for omitted in event.omitted_output.steps:
                    self.chunks.add(omitted)
            case "step":
                self._add_step(event.step)
            case "step_part":
                self._parts.add(event.step_part)
            case "attempt":
                self.chunks.roll_back()
                self.mark = self._question_mark
            case "question":
                self._add_question(event.question.step)
            case "input" if not self._last_question:
                self.inputs.append(event.input)
            case "input" | "early_input":
                self.wait_records.add_input(number, event)
            case "wait_opened":
                self._numbers[event.wait_opened.id] = number
                self.progress.open_wait(number, event.wait_opened)
                self.wait_records.open(event.wait_opened)
            case "wait_ended":
                if event.wait_ended.end == stream_pb2.WAIT_END_WITHDRAWN:
                    self.progress.remove(event.wait_ended.id)
                self.wait_records.end(number, event.wait_ended)
            case "hand_over" if event.hand_over.id.startswith(MARKER_PREFIX):
                self.progress.add_marker(number, event.hand_over.id)
                if event.hand_over.id == MARKER_PREFIX:
                    self.idle_positions.add(event.hand_over.position)
            case "hand_over":
                self._add_hand_over(event.hand_over)
            case "suspended":
                self.progress.add_suspension(event.suspended)
                positions = {each.scope: each.position for each in event.suspended.scopes}
                self.mark = Mark(number, positions, event.suspended.quiet_ms > 0, event.suspended.ended_waits)
                if quiet_ms := event.suspended.quiet_ms:
                    self.quiet_ms.setdefault(sum(self.mark.positions.values()), []).append(quiet_ms)

    def begin_run(self, continues_attempt: bool) -> None:
        """Follows the rule of readers: an attempt discards the output since the last question."""
        self.progress_number = self._last_progress
        self.last_id = max(self._numbers, key=self._numbers.__getitem__, default="")
        self.last_number = self._numbers.get(self.last_id, 0)
        if not continues_attempt:
            self.chunks.roll_back()
            self.mark = self._question_mark

    def missing_chunks(self, step_id: str) -> Sequence[task_pb2.Content]:
        """The chunks of a finished step that readers lack."""
        chunks = self.steps[step_id].chunks
        return () if not chunks else after(chunks, count_of(self.chunks.of(step_id)))

    def passed_ms(self, tries: Tries) -> int:
        """The time since the last failed try, as far as the journal shows."""
        return max(self.latest_at_ms - tries.at_ms, 0) if tries.at_ms else 0

    def has_records_in(self, step_id: str) -> bool:
        """Whether another execution of the step would find outcomes of its own steps and waits."""
        return any(each.startswith(f"{step_id}/") for each in (*self.steps, *self.wait_records.by_id))

    def calls_after(self, step_id: str) -> list[tuple[str, bool]]:
        """The steps and waits that have followed a recorded step in its scope, each with whether it was concurrent."""
        step, scope_id = self.steps[step_id], scope_of(step_id)
        prefix, later = scope_id and f"{scope_id}/", dict[str, bool]()
        for each, number in sorted(self._numbers.items(), key=lambda item: item[1]):
            is_kept = each in self.steps or each in self.wait_records.by_id or number > self.step_replay_number
            if number > step.number and is_kept and each != scope_id and each.startswith(prefix):
                call_id = prefix + each.removeprefix(prefix).partition("/")[0]
                # A call that has failed or was cut off has no record that tells.
                later[call_id] = (self.steps.get(call_id) or self.wait_records.by_id.get(call_id) or step).is_concurrent
        return list(later.items())

    def lacks_order(self, call_id: str) -> bool:
        """Whether the record of a step or a wait has a form of replay version 1, which knows no concurrent calls."""
        step = self.steps.get(call_id)
        return not step.is_concurrent if step else call_id not in self._version_1.opened

    def has_ended(self, wait_id: str) -> bool:
        wait = self.wait_records.by_id.get(wait_id)
        return wait is not None and wait.end_number > 0

    def _add_step(self, step: stream_pb2.Step) -> None:
        step_id, state = step.id, step.state
        self.progress.add_known(step_id)
        if state == stream_pb2.STEP_STATE_DISCARDED:
            self._discard(step_id, has_name=bool(step.name), is_hidden=step.subtask)
            if step.restarts_output:
                self.step_replay_number = self.count
                self.rejections.pop(step_id, None)
                for mark in (self.mark, self._question_mark):
                    mark.positions.pop(step_id, None)
            return
        self._numbers[step_id] = self.count
        self.latest_at_ms = max(self.latest_at_ms, step.at_ms)
        self.has_cost = self.has_cost or step.HasField("cost")
        if self.wait_records.by_id:
            self.wait_records.note_call(scope_of(step_id), step_id)
            self.wait_records.end_try(step_id)
        self.progress.add_step(self.count, step)
        error = None
        if state == stream_pb2.STEP_STATE_FAILED:
            error, tries = step.error, self.tries.get(step_id, Tries())
            self.tries[step_id] = tries.after(step)
            if step_id in self.entries:
                self.entries[step_id].loose_until = self.count
            if step.HasField("retry_after_ms"):
                return
        elif state != stream_pb2.STEP_STATE_SUCCEEDED:
            raise data_loss(f"the journal has the unknown state {state} for step {step.name!r}")
        elif self.tries:
            self._end_outages_around(step_id)
        if (result := self._parts.take(step)) is None:
            raise data_loss(f"the journal lacks a part of the result of step {step.name!r}")
        chunks = () if error and error.final else self._chunks_of(step, step_id)
        self.steps[step_id] = RecordedStep(
            self.count, result, error, chunks, step.concurrent, step.sleeps_before, step.duration_ms
        )

    def _end_outages_around(self, step_id: str) -> None:
        for outer in with_outer_ids(scope_of(step_id)):
            if (tries := self.tries.get(outer)) and tries.postponed:
                self.tries[outer] = replace(tries, postponed=0, outage_since_ms=0, outage_lasted_ms=0)

    def _chunks_of(self, step: stream_pb2.Step, step_id: str) -> Sequence[Chunks]:
        chunks, count = self.chunks.of(step_id), step.chunk_count
        if count and count_of(chunks) < count:
            raise data_loss(f"the journal lacks output of step {step.name!r}")
        return chunks[:]

    def _discard(self, call_id: str, *, has_name: bool, is_hidden: bool) -> None:
        entries = self.entries[scope_of(call_id)]
        step, wait = self.steps.get(call_id), self.wait_records.by_id.get(call_id)
        recorded_at = step.number if step else wait.end_number if wait else 0
        outcome_number = recorded_at or entries.number_of(call_id) or self.count
        self.progress.remove_from(call_id, outcome_number)
        if wait or (step and step.error and step.result):
            self.progress.remove(call_id)
        entries.discard(self.count, call_id, self._numbers.get(call_id, self.count))
        self._numbers[call_id] = self.count
        self.wait_records.forget(call_id)
        if is_hidden and not (step and step.error and not step.error.final):
            # Only a cancellation is discarded. The tries that have ended before it still count.
            return
        if step and (step.error or has_name):
            del self.steps[call_id]
            if not step.error:
                self.rejections[call_id] = self.rejections.get(call_id, 0) + 1
        if tries := self.tries.get(call_id):
            self.tries[call_id] = Tries(tries.ever, error=tries.error)

    def _add_question(self, step_id: str) -> None:
        self._last_question = step_id
        self._question_mark = self.mark = self.mark if step_id else Mark()
        self.chunks.commit()
        self._numbers[step_id] = self.count

    def _add_hand_over(self, event: stream_pb2.HandOver) -> None:
        scope_id = scope_of(event.id)
        self.progress.add_known(event.id)
        self.entries[scope_id].add(self.count, event)
        self.wait_records.note_call(scope_id, event.id)
        if not event.HasField("cancelled_after_ms"):
            self.wait_records.note_delivery(event.id)


def data_loss(message: str) -> HubError:
    return HubError(message, grpc.StatusCode.DATA_LOSS)
