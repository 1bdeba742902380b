"""The waits of one task: their replies, and the time that their sleeps have skipped."""

import math
import threading
from typing import NamedTuple

from agenthub._tasks.content import Content
from agenthub.testing._script import Reply, Script, quoted
from agenthub.v1 import session_pb2, stream_pb2

__tracebackhide__ = True

# The broker reads 0 as no timeout.
SHORTEST_MS = 1
LONGEST_SLEEP_MS = 3650 * 86_400_000
# The harness records these in place of a wait's own answerers, so that it can answer.
SCRIPTED_ANSWERERS = "*", "group:agenthub-harness"


class Unsent(NamedTuple):
    wait_id: str
    """Empty for `suspend`."""
    reply: Reply
    since_s: float


class ScriptedWaits:
    """A task whose questions don't reach the root's caller has no script. Thread-safe."""

    def __init__(self, mailbox: str, script: Script | None) -> None:
        self._mailbox = mailbox
        self._script = script
        self._unsent: dict[str, Unsent] = {}
        self._timing_out: set[str] = set()
        # For each wait, whether it ends without a suspension.
        self._ends_soon: dict[str, bool] = {}
        # The questions that get no answer and have no timeout.
        self._endless: dict[str, Content] = {}
        # When each sleep ends at the broker, in seconds.
        self._sleeps: dict[str, float] = {}
        self._skipped_ms = 0
        self._idle = session_pb2.Idle()
        self._lock = threading.RLock()

    def opening(self, wait: stream_pb2.WaitOpened, now_s: float) -> None:
        """Changes the terms of a wait before the broker gets it. Raises AssertionError if the script does not fit."""
        with self._lock:
            if wait.kind == stream_pb2.WAIT_KIND_SLEEP:
                # The broker wakes the earliest sleep. Without the skipped time, a polling loop would never time out.
                if self._skipped_ms:
                    wait.duration_ms = min(wait.duration_ms + self._skipped_ms, LONGEST_SLEEP_MS)
                self._sleeps[wait.id] = now_s + wait.duration_ms / 1000
            elif wait.kind in (stream_pb2.WAIT_KIND_ASK, stream_pb2.WAIT_KIND_RECEIVE):
                self._assign(wait.id, wait, wait.HasField("duration_ms"), now_s)
                self._ends_soon[wait.id] = wait.id in self._unsent or wait.id in self._timing_out
                # An answer must not race with a short timeout.
                if wait.id in self._unsent:
                    wait.ClearField("duration_ms")
                elif wait.id in self._timing_out:
                    wait.duration_ms = SHORTEST_MS
            if wait.answerers:
                wait.answerers[:] = SCRIPTED_ANSWERERS

    def shorten_sleep(self, wait: stream_pb2.WaitOpened) -> None:
        if wait.kind == stream_pb2.WAIT_KIND_SLEEP:
            wait.duration_ms, self._ends_soon[wait.id] = SHORTEST_MS, True

    def keeps_worker(self, wait_ids: list[str]) -> bool:
        """Makes the replies due, and returns whether one of the waits ends without a suspension."""
        with self._lock:
            self._unsent = {wait_id: each._replace(since_s=-math.inf) for wait_id, each in self._unsent.items()}
            return any(map(self._ends_soon.get, wait_ids))

    def suspending(self, suspension: session_pb2.Suspension, now_s: float) -> None:
        """Raises AssertionError if nothing could continue the task."""
        with self._lock:
            self._idle = suspension.idle if suspension.HasField("idle") else self._wait_of_suspend(suspension, now_s)
            if not self._idle.subtasks and all(each in self._endless for each in self._idle.waits):
                question = quoted(self._endless[self._idle.waits[0]])
                raise AssertionError(f"{question} can't time out, because {self._mailbox} sets no timeout_s")

    def oldest_unsent(self) -> Unsent | None:
        with self._lock:
            return next(iter(self._unsent.values()), None)

    def take(self, wait_id: str) -> Unsent | None:
        with self._lock:
            return self._unsent.pop(wait_id, None)

    def withdrawn(self, wait_id: str) -> None:
        if self._script and (unsent := self.take(wait_id)):
            self._script.give_back(unsent.reply)

    def skip_sleep(self, now_s: float, *, is_last_resort: bool) -> bool:
        """Skips to the end of the suspended task's earliest sleep, and returns whether to wake the task.

        A sleep that competes with an input or a sub-task ends only as a last resort.
        """
        with self._lock:
            ends = [self._sleeps[each] for each in self._idle.waits if each in self._sleeps]
            if not ends or (not is_last_resort and len(ends) < len(self._idle.waits) + len(self._idle.subtasks)):
                return False
            self._skipped_ms = max(0, math.ceil((min(ends) - now_s) * 1000)) if len(ends) > 1 else 0
            return True

    def _wait_of_suspend(self, suspension: session_pb2.Suspension, now_s: float) -> session_pb2.Idle:
        """The question of `suspend` has neither an id nor a timeout."""
        self._assign("", suspension, False, now_s)
        # So that the harness can answer.
        suspension.ClearField("answerers")
        return session_pb2.Idle(waits=[""])

    def _assign(
        self, wait_id: str, wait: stream_pb2.WaitOpened | session_pb2.Suspension, has_timeout: bool, now_s: float
    ) -> None:
        # A crash may have lost the write for which the reply was taken.
        if wait_id in self._unsent or wait_id in self._timing_out or wait_id in self._endless:
            return
        if not self._script or not (
            reply := self._script.next(self._mailbox, Content(wait.question), wait.input_name, wait.answerers)
        ):
            return
        if not reply.is_timeout:
            self._unsent[wait_id] = Unsent(wait_id, reply, now_s)
        elif has_timeout:
            self._timing_out.add(wait_id)
        else:
            self._endless[wait_id] = reply.question
