"""Detects that a proxy cuts the session's stream, and logs the likely cause."""

import math
import time
from collections.abc import Callable

from agenthub._base.logs import log

# Consecutive resets that count as cuts even if a load balancer picks another broker each time.
RESETS_IN_A_ROW = 3
# Slightly below nginx's default `client_max_body_size`.
SIZE_LIMIT_BYTES = 1_000_000
# Below the default stream timeouts of common proxies.
TIMEOUT_S = 10
WARNING_INTERVAL_S = 600
# The length prefix of a gRPC message, which a proxy counts as part of the request body.
PREFIX_BYTES = 5


class ProxyCutDetector:
    """Tells cuts by a proxy from broker failures.

    A broker ends a stream with a gRPC status, and a proxy resets it. But a proxy also resets the stream when the broker
    behind it crashes. So a reset counts as a cut only if the next connection attempt succeeds, and either the same
    broker resumes the session or the resets keep recurring.
    """

    def __init__(self) -> None:
        self._broker = ""
        # None while there is no connection.
        self._opened_at: float | None = None
        self._sent_bytes = 0
        # How many connections in a row have ended with a stream reset, and the description of the last reset.
        self._resets, self._reset_cause = 0, ""
        self._cuts, self._cut_cause = 0, ""
        self._warned_at = -math.inf

    def connected(self, broker: str, *, resumed: bool) -> None:
        """Called when a broker has accepted a connection."""
        now = time.monotonic()
        is_same_broker = resumed and broker == self._broker
        self._broker, self._opened_at, self._sent_bytes = broker, now, 0
        if self._resets < (1 if is_same_broker else RESETS_IN_A_ROW):
            return
        self._cut_cause = self._reset_cause
        self._cuts += 1
        if now - self._warned_at >= WARNING_INTERVAL_S:
            self._warned_at = now
            log.warning("%s", self._cut_cause)

    def sent(self, frame_bytes: int) -> None:
        """Counts a frame that was handed to gRPC."""
        self._sent_bytes += PREFIX_BYTES + frame_bytes

    def disconnected(self, details: str) -> bool:
        """Called when a connection has ended or an attempt has failed. Returns whether an open stream was reset."""
        opened_at, self._opened_at = self._opened_at, None
        if opened_at is None or "RST_STREAM" not in details:
            self._resets = 0
            return False
        self._resets += 1
        self._reset_cause = describe_cut(self._sent_bytes, time.monotonic() - opened_at)
        return True

    def watch(self) -> Callable[[], str]:
        """Returns a function that describes the last cut after this call, or returns '' if there was none."""
        cuts = self._cuts
        return lambda: self._cut_cause if self._cuts > cuts else ""


def describe_cut(sent_bytes: int, age_s: float) -> str:
    causes = []
    if sent_bytes >= SIZE_LIMIT_BYTES:
        causes.append("a request size limit (nginx: client_max_body_size)")
    if sent_bytes < SIZE_LIMIT_BYTES or age_s >= TIMEOUT_S:
        causes.append("a stream timeout (nginx: grpc_read_timeout, client_body_timeout)")
    when = f"after {age_s:.1f} s and {sent_bytes} bytes sent"
    return f"a proxy cut the session {when}, probably because of {' or '.join(causes)}; see docs/operating/proxies.md"
