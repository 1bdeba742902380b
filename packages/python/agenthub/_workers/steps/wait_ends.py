"""Learns from the broker which waits of a running handler have ended."""

import contextlib
from collections.abc import Callable
from concurrent.futures import CancelledError

from agenthub._base.futures import HubFuture
from agenthub._base.threads import Threads
from agenthub._workers.output import READY
from agenthub._workers.steps.call import Call
from agenthub._workers.steps.lease_calls import LeaseCalls
from agenthub._workers.steps.turns import Shared
from agenthub.v1 import broker_pb2, stream_pb2


class WaitEnds:
    """Polls in a thread while calls wait. Call all methods with the lock of the session held."""

    def __init__(self, shared: Shared, calls: LeaseCalls, threads: Threads, after: int) -> None:
        self._shared, self._calls, self._threads, self._after = shared, calls, threads, after
        self.waiting: dict[str, Call] = {}
        """By the id of the wait."""
        self.is_reading = False
        """Whether a wait has ended, and its input is on the way."""
        self.on_end: Callable[[], None] | None = None
        """While this is set, the poll also continues without a waiting call."""
        self._is_polling = False
        self._opened: set[str] = set()
        # The last write that has opened a wait again. An earlier response may have the previous end of that wait.
        self._reopened = READY

    def open(self, opened: stream_pb2.WaitOpened) -> HubFuture[None]:
        stored = self._shared.recorder.open_wait(opened)
        if opened.id in self._opened:
            self._reopened = stored
        return stored

    def withdraw(self, wait_id: str) -> None:
        """Withdraws a wait of an earlier run, which this run opens again."""
        self._opened.add(wait_id)
        self._shared.recorder.withdraw(wait_id)

    def add(self, call: Call) -> None:
        self._opened.add(call.wait_id)
        self.waiting[call.wait_id] = call

    def poll(self) -> None:
        if not self._is_polling and self._is_wanted():
            self._is_polling = True
            self._threads.run(self._poll)

    def _is_wanted(self) -> bool:
        return bool(self.waiting or self.on_end)

    def _poll(self) -> None:
        while True:
            try:
                self._read()
            except Exception as error:  # noqa: BLE001 - the waits raise it.
                with self._shared.lock:
                    self.on_end = None
                    while self.waiting:
                        self.waiting.popitem()[1].unblock(error)
            with self._shared.lock:
                self.is_reading = False
                self._is_polling = self._is_wanted()
                if not self._is_polling:
                    return

    def _read(self) -> None:
        (reopened := self._reopened).result()
        # After an abort, the waits end without the poll.
        with contextlib.suppress(CancelledError):
            response = self._calls.wait_ends(self._after, lambda: not self._is_wanted())
            self.is_reading = bool(response.ends)
            self._read_inputs(response)
            with self._shared.lock:
                if reopened is self._reopened:
                    self._apply(response)

    def _read_inputs(self, response: broker_pb2.ReadWaitEndsResponse) -> None:
        records = self._shared.recorder.journal.wait_records
        for wanted in sorted(number for end in response.ends for number in end.input_numbers):
            if wanted not in records.inputs:
                events = self._calls.events_after(wanted - 1, lambda: not self._is_wanted())
                with self._shared.lock:
                    for number, event in enumerate(events, wanted):
                        records.add_input(number, event)

    def _apply(self, response: broker_pb2.ReadWaitEndsResponse) -> None:
        self._after = max(self._after, response.last_number)
        for end in response.ends:
            self._shared.recorder.journal.add(stream_pb2.StreamEvent(wait_ended=end))
            if call := self.waiting.pop(end.id, None):
                call.unblock()
        if response.ends and self.on_end:
            self.on_end()
