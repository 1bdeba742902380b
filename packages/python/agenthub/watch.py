"""To see what other agents do."""

import asyncio
from collections import deque
from collections.abc import Iterable
from typing import Self

import grpc

from agenthub.logs import log
from agenthub.messages import Message
from agenthub.session import FINAL, Session
from agenthub.v1 import broker_pb2

# How long to wait before asking for further events, and how often to see whether a policy allows it again, in seconds.
PAUSE_S = 0.25
BARRED_S = 5


class Watch:
    """What happens to the tasks of a mailbox, one event after the other. It ends with its hub."""

    def __init__(self, session: Session, mailbox: str, types: Iterable[str]) -> None:
        self._session = session
        self._request = broker_pb2.WatchTasksRequest(mailbox=mailbox, types=types)
        self._events: deque[Message] = deque()
        self._pause = 0.0
        # What was wrong the last time.
        self._trouble: str | None = None

    def begin(self) -> None:
        """Returns when what happens next is seen."""
        while not self._request.after and not self._look():
            pass

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Message:
        while not self._events:
            if self._look():
                raise StopIteration
        return self._events.popleft()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        while not self._events:
            if await asyncio.to_thread(self._look):
                raise StopAsyncIteration
        return self._events.popleft()

    def _look(self) -> bool:
        """Asks for events after a pause, and returns whether the session is over. Raises what has ended it for good."""
        session, mailbox = self._session, self._request.mailbox
        if session._over.wait(self._pause):
            if session._error:
                raise session._error
            return True
        self._pause = PAUSE_S
        if not session._welcomed:
            return False
        try:
            found = session._broker.WatchTasks(self._request, metadata=session._metadata, timeout=10)
        except ValueError:  # The connection has just ended.
            return False
        except grpc.RpcError as error:
            if error.code() in FINAL:
                if not self._request.after:
                    raise
                self._pause = BARRED_S
            if error.details() != self._trouble:
                log.warning("%s can't be watched now: %s", mailbox, error.details())
            self._trouble = error.details()
            return False
        self._trouble = None
        self._request.after = found.next
        self._events.extend(map(Message, found.events))
        if found.incomplete:
            log.warning("not all that has happened in %s was seen", mailbox)
        return False
