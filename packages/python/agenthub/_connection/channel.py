"""The gRPC channel of one connection."""

import contextlib
import threading
from collections.abc import Iterator

import grpc

from agenthub._connection.route import Route

# How long a server may take to answer a health check, in seconds.
PROBE_S = 10
# The pause between the health checks of a broker that the session has left, in seconds.
PROBE_PAUSE_S = 1


class Channel:
    """Knows its running calls, so that they can finish after the session has moved to another broker."""

    def __init__(self, route: Route) -> None:
        self.raw = route.dial()
        self._calls: set[object] = set()

    @contextlib.contextmanager
    def in_use(self) -> Iterator[None]:
        """Makes `close_after_calls` wait for the block."""
        self._calls.add(call := object())
        try:
            yield
        finally:
            self._calls.remove(call)

    def responds(self) -> bool:
        """Whether a server answers. A refusal is an answer too, because a proxy may have no route for health checks."""
        try:
            check: grpc.UnaryUnaryMultiCallable[bytes, bytes] = self.raw.unary_unary("/grpc.health.v1.Health/Check")
            check(b"", timeout=PROBE_S)
        except grpc.RpcError as error:
            return error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
        except ValueError:  # The channel is closed.
            return False
        return True

    def close(self) -> None:
        """Cancels all calls."""
        self.raw.close()

    def close_after_calls(self, terminated: threading.Event) -> None:
        """Blocks until the calls have ended, the broker no longer responds, or the session has ended."""
        while self._calls and not terminated.wait(PROBE_PAUSE_S) and self.responds():
            pass
        self.close()
