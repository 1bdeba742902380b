"""Folds the calls that the earlier runs of a handler have made. Pure."""

import bisect
from collections import defaultdict
from dataclasses import dataclass

from agenthub._steps.ids import DETAILS_STEP, scope_of
from agenthub._steps.warnings import describe_call
from agenthub.v1 import stream_pb2

MARKER_PREFIX = "idle/"
"""Begins the id of a `HandOver` that has no position, and records a call or an accepted change. Older SDKs ignore it."""
MARKER_BYTES = 512
CHANGED = "changed"
KEPT = "kept"
"""The next failed try or discard of the call excuses no other call."""
WAIT_METHODS = {
    stream_pb2.WAIT_KIND_ASK: "ask",
    stream_pb2.WAIT_KIND_RECEIVE: "receive",
    stream_pb2.WAIT_KIND_TAKE: "take_inputs",
    stream_pb2.WAIT_KIND_SLEEP: "sleep",
}


def marker(*fields: str) -> stream_pb2.HandOver:
    """For the id, the method, the name and the key of a call, or for an id and `CHANGED` or `KEPT`."""
    text = MARKER_PREFIX + "\n".join(fields)
    return stream_pb2.HandOver(id=text.encode(errors="replace")[:MARKER_BYTES].decode(errors="ignore"))


@dataclass(slots=True)
class RecordedCall:
    id: str
    method: str
    name: str
    """Empty for a step of which only inner calls have records."""
    key: str
    is_concurrent: bool | None
    """None if no record tells."""

    def describe(self) -> str:
        is_unnamed = self.method == "step" and not self.name
        return "an unfinished step" if is_unnamed else describe_call(self.method, self.name, self.key)


class Progress:
    """The calls that a task has, and those of them that an unchanged handler makes again."""

    def __init__(self) -> None:
        self.calls: set[str] = set()
        """The ids of all calls with an event, including withdrawn and discarded calls, and steps that were cut off."""
        self.recorded: defaultdict[str, dict[str, RecordedCall]] = defaultdict(dict)
        """By scope and id, oldest first: the calls that the scope must repeat."""
        self.has_steps_or_markers = False
        self._order: list[tuple[int, RecordedCall]] = []
        self._positions: dict[str, int] = {}
        self._kept: set[str] = set()

    def suspension_of(self, scope_id: str) -> int | None:
        """How many outcomes the scope had got at the last suspension, or None if it was not running."""
        return self._positions.get(scope_id)

    def add_known(self, call_id: str) -> None:
        while call_id and call_id not in self.calls:
            self.calls.add(call_id)
            call_id = scope_of(call_id)

    def add_step(self, number: int, step: stream_pb2.Step) -> None:
        """For a step that has succeeded or failed."""
        step_id, is_retried = step.id, step.HasField("retry_after_ms")
        has_failed = step.state == stream_pb2.STEP_STATE_FAILED
        # Without `KEPT`, the next try may make other calls. An attempt of the task is no such try.
        if (not has_failed or is_retried or step.error.final) and not self._takes_kept(step_id):
            self._remove_inside(step_id)
        if is_retried:
            self._positions.pop(step_id, None)
        self.has_steps_or_markers |= has_failed or not step.subtask
        if not (is_retried or step.subtask or step.name == DETAILS_STEP):
            self._add(number, RecordedCall(step_id, "step", step.name, step.key, step.concurrent))

    def open_wait(self, number: int, opened: stream_pb2.WaitOpened) -> None:
        self.add_known(opened.id)
        if method := WAIT_METHODS.get(opened.kind):
            self._add(number, RecordedCall(opened.id, method, opened.input_name, "", opened.concurrent))

    def add_marker(self, number: int, marker_id: str) -> None:
        call_id, *fields = marker_id.removeprefix(MARKER_PREFIX).split("\n", 3)
        self.add_known(call_id)
        if fields == [CHANGED]:
            self.recorded.pop(call_id, None)
        elif fields == [KEPT]:
            self._kept.add(call_id)
        elif len(fields) > 1:
            self.has_steps_or_markers = True
            self._add(number, RecordedCall(call_id, fields[0], fields[1], "".join(fields[2:]), None))

    def add_suspension(self, event: stream_pb2.Suspended) -> None:
        self._positions = {each.scope: each.position for each in event.scopes}
        for scope_id in self._positions:
            self.add_known(scope_id)

    def remove(self, call_id: str) -> None:
        self.recorded[scope_of(call_id)].pop(call_id, None)

    def remove_from(self, call_id: str, number: int) -> None:
        """For a discarded outcome. The later calls of its scope and of those around it may have depended on it."""
        if self._takes_kept(call_id):
            return
        first = bisect.bisect_left(self._order, number, key=lambda each: each[0])
        later, self._order[first:] = self._order[first:], []
        for each in later:
            if not (scope_id := scope_of(each[1].id)) or call_id.startswith(f"{scope_id}/"):
                self.remove(each[1].id)
            else:
                self._order.append(each)

    def _add(self, number: int, call: RecordedCall) -> None:
        scope_id = scope_of(call.id)
        if scope_id and scope_id not in self.recorded[scope_of(scope_id)]:
            self._add(number, RecordedCall(scope_id, "step", "", "", None))
        if (first := self.recorded[scope_id].setdefault(call.id, call)) is call:
            self._order.append((number, call))
        else:
            first.name, first.key, first.is_concurrent = call.name, call.key, call.is_concurrent

    def _takes_kept(self, call_id: str) -> bool:
        is_kept = call_id in self._kept
        self._kept.discard(call_id)
        return is_kept

    def _remove_inside(self, step_id: str) -> None:
        for inner_id in self.recorded.pop(step_id, ()):
            self._remove_inside(inner_id)
