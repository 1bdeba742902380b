"""The state of a run whose task is held."""

import random

from agenthub._base.errors import Suspended
from agenthub._base.futures import HubFuture, on_done, running_future
from agenthub._steps import time_limits
from agenthub.v1 import session_pb2


class Hold:
    """Keeps all calls pending until the running steps have ended, which a task group would otherwise cancel."""

    def __init__(self, reason: str) -> None:
        self.release = session_pb2.Released(
            held=reason, after_ms=round(time_limits.HOLD_DELAY_MS * (1 + random.random()))
        )
        self.unwinds: HubFuture[None] = running_future()
        """Done when the calls may raise `Suspended`."""

    def suspension(self) -> HubFuture[None]:
        """Raises `Suspended` when the run unwinds."""
        future = running_future()
        on_done(self.unwinds, lambda _: future.set_exception(Suspended()))
        return future
