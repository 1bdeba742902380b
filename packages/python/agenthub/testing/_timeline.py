"""What the task under test has done in one run, and when its worker crashes."""

import threading
from typing import Literal, NamedTuple

from agenthub.testing._change_rules import Call, CallKind

PointKind = Literal["step", "wait", "sub-task"]


class Point(NamedTuple):
    """The end of a step, of a suspension or of a requested sub-task. Each kind is numbered from 1."""

    kind: PointKind
    number: int


class Timeline:
    """The probe fills it from any thread. It outlasts a run that fails."""

    def __init__(self, crash_at: Point | None = None, brief_sleeps: set[str] | None = None) -> None:
        self.crash_at = crash_at
        self.brief_sleeps = brief_sleeps
        """Set for a run without suspensions: the ids of the sleeps that end at once."""
        self.lone_waits: set[str] = set()
        """The ids of the waits that were the only cause of a suspension."""
        self.result_changes: dict[str, None] = {}
        """An ordered set: the changes to the results of steps."""
        self.points: dict[Point, str] = {}
        """The points that the task has reached, in order, each with a text such as `after step 1 ('pay')`."""
        self.calls: dict[str, Call] = {}
        self.warnings: dict[str, str] = {}
        """The kind of each replay warning of any task, by its text."""
        self.is_held = False
        """Whether a worker has held any task."""
        self.version = 0
        """The version of the handler with which the task has begun."""
        self.has_crashed = False
        self._ids: set[str] = set()
        self._lock = threading.Lock()

    def points_of(self, kind: PointKind) -> list[Point]:
        return [point for point in self.points if point.kind == kind]

    def called(self, kind: CallKind, call_id: str, name: str, text: str) -> None:
        self.calls.setdefault(call_id, Call(kind, call_id, name, text, is_old=not self.has_crashed))

    def reached(self, kind: PointKind, point_id: str, name: str) -> bool:
        """Returns whether the worker must crash now."""
        with self._lock:
            if point_id in self._ids:
                return False
            self._ids.add(point_id)
            point = Point(kind, len(self.points_of(kind)) + 1)
            self.points[point] = f"{'at' if kind == 'wait' else 'after'} {kind} {point.number} ({name})"
            return point == self.crash_at
