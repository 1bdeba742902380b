"""Gives up a handler's slot while it waits for sub-tasks or for a limit per key, and takes one again."""

from collections.abc import Callable
from dataclasses import dataclass

from agenthub._base.abort import Aborted
from agenthub._base.futures import HubFuture, on_done, running_future
from agenthub._workers.output import READY, Output
from agenthub.v1 import session_pb2


@dataclass(frozen=True)
class LocalSlot:
    """A handler's share of its worker's concurrency."""

    release: Callable[[], None]
    """Frees the slot, or withdraws the call of `acquire`."""
    acquire: Callable[[Callable[[], None]], None]
    """Calls its argument when the handler has a slot again."""


class Slot:
    """The slot of one handler, at the broker and in its worker. Call all methods with the lock of the session held."""

    def __init__(self, local: LocalSlot, output: Output, aborted: Aborted, is_unthrottled: Callable[[], bool]) -> None:
        self._local = local
        self._output = output
        self._aborted = aborted
        self._is_unthrottled = is_unthrottled
        self._waits: set[object] = set()
        # Whether the slot was released after the handler had returned.
        self._is_given_up = False
        # Set from the end of the last wait until the handler has a slot.
        self._acquired: HubFuture[None] | None = None

    def begin_wait(self, wait: object) -> None:
        """Gives up the slot, unless another wait has done so."""
        if self._is_over():
            return
        is_first = not self._waits
        self._waits.add(wait)
        if is_first:
            self._output.change_slot(session_pb2.SLOT_CHANGE_RELEASE)
            self._local.release()
            self._continue()

    def wait_for_room(self, wait: object) -> None:
        """Like `begin_wait`, for a refused publish. That also delays the settlement of a handler that has returned."""
        if not self._output.has_ended:
            self.begin_wait(wait)
        elif not self._aborted.is_set() and not self._is_given_up:
            self._is_given_up = True
            self._output.change_slot(session_pb2.SLOT_CHANGE_RELEASE)
            self._local.release()

    def end_wait(self, wait: object) -> HubFuture[None]:
        """The future is done when the handler may continue: it has a slot, has other waits, or needs no slot anymore.

        Idempotent. Callbacks of the future run with the lock held.
        """
        if self._is_over():
            return READY
        if wait in self._waits:
            self._waits.remove(wait)
            if not self._waits:
                acquired = self._acquired = running_future()
                written = self._output.change_slot(session_pb2.SLOT_CHANGE_ACQUIRE)
                # Only a throttle can refuse the slot. If the write fails, the handler continues all the same, and
                # `Output.finish` fails its task.
                on_done(READY if self._is_unthrottled() else written, lambda _: self._acquire_locally(acquired))
        return self._acquired or READY

    def close(self) -> None:
        """Ends all waits without taking a slot, because the handler has returned or is aborted."""
        self._waits.clear()
        self._continue()

    def _is_over(self) -> bool:
        return self._output.has_ended or self._aborted.is_set()

    def _acquire_locally(self, acquired: HubFuture[None]) -> None:
        # A new wait may have begun while the write was in flight.
        if acquired is self._acquired and not self._is_over():
            self._local.acquire(self._continue)

    def _continue(self) -> None:
        acquired, self._acquired = self._acquired, None
        if acquired:
            acquired.set_result(None)
