"""Polls the task events of a mailbox."""

import asyncio
from collections import deque
from collections.abc import Iterable
from typing import Self

import grpc

from agenthub._base.arguments import checked_texts, message_of
from agenthub._base.logs import log
from agenthub._connection.link import FATAL_CODES
from agenthub._connection.session import Session
from agenthub._tasks.messages import TaskEvent
from agenthub.v1 import broker_pb2

# The polling interval, and the interval while a policy denies watching, in seconds.
PAUSE_S = 0.25
DENIED_RETRY_S = 5


class Watch:
    """An iterator over the task events of a mailbox. It ends when its hub is closed."""

    def __init__(self, session: Session, mailbox: str, types: Iterable[str]) -> None:
        self._link = session.link
        self._request = message_of(broker_pb2.WatchTasksRequest, mailbox=mailbox, types=checked_texts(types, "types"))
        self._events: deque[TaskEvent] = deque()
        self._pause = 0.0
        # The error message of the last poll.
        self._last_error: str | None = None
        self._has_renewed = False

    def begin(self) -> None:
        """Blocks until the watch has its start position, so that no later event is missed."""
        while not self._request.after and not self._poll():
            pass

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> TaskEvent:
        while not self._events:
            if self._poll():
                raise StopIteration
        return self._events.popleft()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> TaskEvent:
        while not self._events:
            if await asyncio.to_thread(self._poll):
                raise StopAsyncIteration
        return self._events.popleft()

    def _poll(self) -> bool:
        """Polls after a pause. Returns whether the session has ended, and raises the error that ended it, if any."""
        link, mailbox = self._link, self._request.mailbox
        if link.terminated.wait(self._pause):
            if link.error:
                raise link.error
            return True
        self._pause = PAUSE_S
        try:
            with link.calling(lambda: link.broker.WatchTasks, wait_s=0) as call:
                found = call(self._request, timeout=10)
        except (ValueError, RuntimeError):  # There is no connection, or the session has just ended.
            return False
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.UNAUTHENTICATED and not self._has_renewed:
                # The session is replacing its token.
                self._has_renewed = True
                return False
            if error.code() in FATAL_CODES:
                if not self._request.after:
                    raise
                self._pause = DENIED_RETRY_S
            if error.details() != self._last_error:
                log.warning("%s can't be watched now: %s", mailbox, error.details())
            self._last_error = error.details()
            return False
        self._last_error, self._has_renewed = None, False
        self._request.after = found.next
        self._events.extend(TaskEvent(event, link) for event in found.events)
        if found.incomplete:
            log.warning("some task events of %s were missed", mailbox)
        return False
