"""The connections of a session: dialing, reconnecting and unary calls."""

import contextlib
import dataclasses
import itertools
import logging
import math
import os
import random
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

import grpc

from agenthub._base.arguments import invalid
from agenthub._base.errors import HubError, is_proxy_error, rpc_error
from agenthub._base.event_loops import OneWakeUp
from agenthub._base.logs import log
from agenthub._base.threads import start_timer
from agenthub._connection.broker_check import refusal_of
from agenthub._connection.channel import Channel
from agenthub._connection.proxy_cuts import ProxyCutDetector
from agenthub._connection.route import Route
from agenthub._connection.send_queue import SendQueue
from agenthub._connection.settings import Settings
from agenthub._connection.silence import AFTER_DEATH_S, HEDGE_S, QUICK_HEDGE_S, TICK_S, SilenceWatch
from agenthub.v1 import admin_pb2_grpc, broker_pb2_grpc, payload_pb2_grpc, registry_pb2_grpc, session_pb2

# Status codes that a retry can't fix.
FATAL_CODES = {
    grpc.StatusCode.INVALID_ARGUMENT,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.UNAUTHENTICATED,
    grpc.StatusCode.UNIMPLEMENTED,
}

# How gRPC reports a server without HTTP/2. It is not fatal, because a proxy may answer so until its broker is up.
HTTP_1_SERVER = "Trying to connect an http1.x server"

# How long the broker has to end the stream after a goodbye, in seconds.
GOODBYE_S = 1

# The interval of heartbeats until a broker has named its own, in seconds.
FIRST_HEARTBEAT_S = 3.0

# How long a unary call may take, including the wait for a connection, and the pause between its tries, in seconds.
CALL_S = 30
CALL_PAUSE_S = 0.25

# How long a redirect address has to welcome the session. The rest of the grace period is for the configured addresses.
REDIRECT_MS = 5000
# How long a redirect address is avoided after it was unreachable or has refused the session, in seconds.
AVOID_S = 600
# After the death of its broker, a session makes so many attempts without a growing back-off, because a proxy may send it
# back there. Each may take `QUICK_DIAL_S` longer than the last successful one.
QUICK_DIALS = 5
QUICK_DIAL_S = 0.75


class Link:
    """Exchanges frames with the broker, over any number of consecutive connections.

    `greet` sends the first frame of each connection, and `handle_frame` gets each frame of the broker. Both are called
    with the lock held, and must not block.
    """

    def __init__(
        self,
        settings: Settings,
        durability: str | None,
        greet: Callable[[], None],
        handle_frame: Callable[[session_pb2.ServerFrame], None],
    ) -> None:
        self._greet = greet
        self._handle_frame = handle_frame
        self._settings = settings
        try:
            self._durability = session_pb2.Publish(
                durability=f"DURABILITY_{durability or 'unspecified'}".upper()
            ).durability
        except ValueError:
            raise invalid("durability", "memory, stored, replicated or synced", durability) from None
        self._process = os.getpid()
        # Shuffled, to spread clients over the brokers.
        self._addresses = itertools.cycle(random.sample(settings.addresses, len(settings.addresses)))
        self.route = Route(settings.addresses[0])
        self._channel = Channel(self.route)
        self._silence = SilenceWatch(self.route, self._channel, settings.addresses, self._move)
        # An address that has responded while the broker was silent, and its channel, for the next connection.
        self._spare: tuple[str, Channel] | None = None
        self._broker_died_at = self._renewed_at = -math.inf
        self._quick_dials = 0
        self._last_dial_s = 0.0
        self.silent_route: Route | None = None
        """The last route that the session has left because its broker was dead."""
        # Why the last connection has ended.
        self._last_error = ""
        self.proxy_cuts = ProxyCutDetector()
        # The redirect address for the next connection, and the deadline for leaving a draining broker.
        self._redirect, self._drain_deadline = "", math.inf
        # Whether the current connection ends because its broker has asked for that.
        self._is_leaving = False
        # Set while the session waits for the welcome at a redirect address.
        self._redirect_timer: threading.Timer | None = None
        self._avoided_until: dict[str, float] = {}
        self.mutex = threading.RLock()
        """The lock inside `lock`, which is several times faster to enter."""
        self.lock = threading.Condition(self.mutex)
        """The lock of the session. It also guards the state of the workers and the requests."""
        self.numbers = itertools.count(1)
        self.outgoing = SendQueue(self.numbers, self._durability)
        self.session_id = ""
        self.incarnation = 0
        """The number of the current connection, from 1."""
        self.heartbeat_s = FIRST_HEARTBEAT_S
        self._last_frame_at = time.monotonic()
        self.limits = session_pb2.Limits()
        self.last_welcome = session_pb2.Welcome()
        self.cluster_level = 0
        """The feature level that all brokers support."""
        self.partitions: dict[str, Iterator[int]] = {}
        """By mailbox, the partitions that the next generated ids should name, as the connected broker suggests."""
        self.welcomed = False
        """Whether a broker has accepted the current connection, and the session is not leaving that broker."""
        self.terminated = threading.Event()
        """Set when the session has ended. No connection follows."""
        self.error: Exception | None = None
        """The error that has ended the session, if any."""

    def end_error(self) -> Exception:
        """What a call raises after the session has ended."""
        return self.error or RuntimeError("the session has ended")

    def wait_connected(self, timeout_s: float | None) -> None:
        """Returns when a broker has welcomed the session. Raises HubError if none does in time, or one refuses it."""
        with self.lock:
            self.lock.wait_for(lambda: self.welcomed or self.terminated.is_set(), timeout_s)
            if self.terminated.is_set():
                raise self.end_error()
            if not self.welcomed:
                addresses, why = ", ".join(self._settings.addresses), self._last_error or "no answer in time"
                raise HubError(f"no broker at {addresses}: {why}", grpc.StatusCode.UNAVAILABLE)

    @property
    def is_unreached(self) -> bool:
        """Whether a connection has failed, and no broker has ever welcomed the session."""
        return bool(self._last_error) and not self.last_welcome.session_id

    @contextlib.contextmanager
    def calling(self, method: Callable[[], Callable[..., Any]], wait_s: float) -> Iterator[Callable[..., Any]]:
        """Waits for a connection, and gives `method()` with the metadata. A redirect does not interrupt the block.

        A gRPC error of the block is passed to `call_failed`.
        """
        with contextlib.ExitStack() as stack:
            with self.lock:
                self.wait_connected(wait_s)
                stack.enter_context(self._channel.in_use())
                route, bound = self.route, partial(method(), metadata=self.metadata)
            try:
                yield bound
            except grpc.RpcError as error:
                self.call_failed(route, error.code())
                raise

    def call_failed(self, route: Route, code: grpc.StatusCode) -> None:
        """Renews the credentials if they were refused, or if a call can't connect and the certificates have changed."""
        if code == grpc.StatusCode.UNAUTHENTICATED or (
            code == grpc.StatusCode.UNAVAILABLE and route.current_credentials() is not self._channel.credentials
        ):
            self.renew_credentials(route)

    def renew_credentials(self, route: Route) -> None:
        """Reconnects with the current token and certificates, because a call with those of `route` has failed.

        The broker would ask for that only at its next heartbeat. A session renews at most once per heartbeat, so that it
        stays usable if calls are refused with every token.
        """
        with self.lock:
            is_current = route is self.route and self.welcomed and not self.terminated.is_set()
            if is_current and time.monotonic() >= self._renewed_at + self.heartbeat_s:
                self._renewed_at = time.monotonic()
                self._leave()

    def call(self, method: Callable[[], Callable[..., Any]], request: object, retry_s: float = CALL_S) -> Any:
        """Makes an idempotent unary call, also across a reconnect. `method` gives the stub's current method.

        A transient failure is retried during the first `retry_s` seconds. A refused token is replaced once.
        """
        self.check_process()
        started, has_renewed = time.monotonic(), False
        while True:
            try:
                with self.calling(method, started + CALL_S - time.monotonic()) as call:
                    try:
                        return call(request, timeout=CALL_S)
                    except ValueError:
                        failure = HubError("the connection has ended", grpc.StatusCode.UNAVAILABLE)
            except grpc.RpcError as error:
                failure = rpc_error(error)
            if failure.code == grpc.StatusCode.UNAUTHENTICATED and not has_renewed:
                has_renewed = True
                continue
            transient = failure.code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED)
            if not transient or time.monotonic() > started + retry_s:
                raise failure
            self.terminated.wait(CALL_PAUSE_S)

    def is_inherited(self) -> bool:
        """Whether this process is a fork of the one that has created the link."""
        return os.getpid() != self._process

    def check_process(self) -> None:
        """Raises in a forked child, which has none of the threads, and where the lock may stay locked forever."""
        if os.getpid() != self._process:
            raise RuntimeError("this process is a fork of the one that created the Hub: create a Hub after the fork")

    def send_frame(self, **fields: Any) -> None:
        self.outgoing.put(session_pb2.ClientFrame(**fields))

    def welcome(self, welcome: session_pb2.Welcome) -> None:
        """Records that a broker has accepted the connection. Called with the lock held."""
        self.welcomed, self.last_welcome = True, welcome
        self._silence.broker = welcome.broker
        if self._redirect_timer:
            self._redirect_timer.cancel()
            self._redirect_timer = None
        self.proxy_cuts.connected(welcome.broker, resumed=welcome.resumed)
        self.limits = self.outgoing.limits = welcome.limits
        self.cluster_level = welcome.level
        self.heartbeat_s = welcome.heartbeat_ms / 1000
        self.session_id = welcome.session_id

    def suggested(self, suggestion: session_pb2.PartitionSuggestion) -> None:
        """Replaces the partitions of a mailbox."""
        # A copy, because the field would keep the whole frame in memory.
        partitions = list(suggestion.partitions)
        self.partitions[suggestion.mailbox] = itertools.islice(itertools.cycle(partitions), suggestion.ids)

    def disconnect(self) -> None:
        """Ends the current connection. Unless the session has ended, `run` opens the next one."""
        self._channel.close()

    def go_away(self, go_away: session_pb2.GoAway) -> None:
        """Leaves the broker as it asks. Called with the lock held."""
        address = go_away.address
        is_avoided = time.monotonic() < self._avoided_until.get(address, -math.inf)
        if go_away.draining and not address:
            # There may be no other broker, so running tasks finish first.
            self._drain_deadline = time.monotonic() + 0.8 * go_away.deadline_ms / 1000
        elif go_away.draining or not address:
            self._leave("" if is_avoided else address)
        elif not is_avoided:
            threading.Thread(target=self._move_if_reachable, args=[self.route, address], daemon=True).start()

    def _move_if_reachable(self, origin: Route, address: str) -> None:
        """Keeps the connection until the address has responded. A client behind a proxy may reach no broker directly."""
        with contextlib.closing(Channel(dataclasses.replace(origin, address=address))) as channel:
            is_reachable = channel.responds()
        with self.lock:
            if not is_reachable:
                self._avoid(address)
            elif self.route is origin and not self.terminated.is_set():
                self._leave(address)

    def _leave(self, redirect: str = "") -> None:
        """Ends the stream of the session, and lets the other calls of its channel finish. Called with the lock held."""
        if not self._is_leaving:
            self._is_leaving, self.welcomed, self._redirect = True, False, redirect
            self._stream.cancel()

    def _avoid(self, address: str) -> None:
        self._avoided_until[address] = time.monotonic() + AVOID_S
        log.debug("a redirect to %s can't be followed", address)

    @property
    def hedge_s(self) -> float:
        """How long to wait for a connection before opening another one."""
        return QUICK_HEDGE_S if time.monotonic() < self._broker_died_at + AFTER_DEATH_S else HEDGE_S

    def wait_for_heartbeat(self) -> bool:
        """Watches the connection until the next heartbeat is due. Returns False if the session has ended."""
        due = time.monotonic() + self.heartbeat_s
        while (seconds := min(TICK_S, due - time.monotonic())) > 0 and not self.terminated.wait(seconds):
            with self.lock:
                if not self.incarnation or not self._stream.is_active():
                    continue
                if self._redirect_timer:
                    self._silence.tick_at_redirect(seconds)
                else:
                    self._silence.tick(seconds, self.heartbeat_s, self.hedge_s)
        return not self.terminated.is_set()

    def is_dead(self, broker: str) -> bool:
        """Asks the broker of the session about another one. Blocks for up to two seconds."""
        if is_dead := bool(self._channel.reports_dead(broker)):
            self._broker_died_at = time.monotonic()
        return is_dead

    def _move(self, watch: SilenceWatch, address: str, channel: Channel) -> bool:
        with self.lock:
            if watch is not self._silence or self._spare or self._is_leaving or self.terminated.is_set():
                return False
            if self.welcomed:
                log.warning("the cluster has lost the broker %s", watch.broker)
                self.silent_route, self._broker_died_at = self.route, time.monotonic()
                self._quick_dials = QUICK_DIALS
            self._spare = address, channel
            self._leave()
            self.disconnect()
            return True

    def check_broker(self, *, has_tasks: bool) -> None:
        """Leaves a broker that is silent, or that drains and need not be waited for. Called with the lock held."""
        now = time.monotonic()
        if now - self._last_frame_at > 3 * self.heartbeat_s:
            self.disconnect()
        elif now > self._drain_deadline or (self._drain_deadline < math.inf and not has_tasks):
            self._leave()

    def run(self) -> None:
        """Connects, reads frames and reconnects, until the session has ended or a broker refuses it."""
        pause = 0.1
        while stream := self._connect():
            try:
                for frame in itertools.chain(self._first_frame(stream), stream):
                    if self._refuses(frame):
                        return
                    pause, self._last_error = 0.1, ""
                    self._last_frame_at = time.monotonic()
                    with OneWakeUp(), self.lock:
                        self._handle_frame(frame)
                        self._silence.heard(is_cut_off=frame.cut_off)
                self.proxy_cuts.disconnected("")
            except grpc.RpcError as error:
                if self.terminated.is_set():
                    return
                # A refusal at a redirect address may not come from a broker, so it is not fatal.
                if self._is_leaving or self._redirect_timer:
                    self.proxy_cuts.disconnected("")
                    log.debug("the connection to %s has ended: %s", self.route.address, error.details())
                elif refusal := self._handle_failure(error):
                    self.error = refusal
                    return
            finally:
                # Ends the gRPC thread that waits for outgoing frames.
                self.outgoing.put(None)
            self.terminated.wait(pause * random.uniform(0.5, 1))
            if not self._quick_dials:
                pause = min(2 * pause, 5)

    def _refuses(self, frame: session_pb2.ServerFrame) -> bool:
        """Ends the session if the broker is too old. The goodbye requeues its deliveries without using an attempt."""
        if not (refusal := refusal_of(frame)):
            return False
        log.error("%s", refusal)
        with self.lock:
            self.error, self.welcomed = refusal, False
            self.send_frame(goodbye=True)
            self.outgoing.put(None)
        timer = start_timer(GOODBYE_S * 1000, self._stream.cancel)
        with contextlib.suppress(grpc.RpcError):
            for _ in self._stream:
                pass
        timer.cancel()
        return True

    def _first_frame(self, stream: Iterable[session_pb2.ServerFrame]) -> list[session_pb2.ServerFrame]:
        """Waits for the welcome. The list is empty if the stream ends without one."""
        dialed_at = time.monotonic()
        with contextlib.ExitStack() as cleanup:
            if self._quick_dials:
                self._quick_dials -= 1
                timeout_ms = round(1000 * (self._last_dial_s + QUICK_DIAL_S))
                cleanup.callback(start_timer(timeout_ms, self._stream.cancel).cancel)
            frames = list(itertools.islice(stream, 1))
        if frames:
            self._quick_dials, self._last_dial_s = 0, time.monotonic() - dialed_at
        return frames

    def _handle_failure(self, error: grpc.RpcError) -> HubError | None:
        """Logs why a connection has ended. Returns the error if it must end the session."""
        is_draining = self._drain_deadline < math.inf
        was_reset = self.proxy_cuts.disconnected("" if is_draining else error.details() or "")
        # Log each error once, because an outage may last for hours.
        message = f"{error.code().name}: {error.details()}{self.route.proxy_advice()}"
        if HTTP_1_SERVER in message and not self.session_id:
            message = "that port answers with HTTP/1, as the console does; use the broker's gRPC port, by default 50051"
        elif error.code() == grpc.StatusCode.UNAVAILABLE and not self.session_id:
            message += "; if no broker runs at that address, `agenthub serve` starts one"
        if self._last_error != message:
            self._last_error = message
            # After a reset, the next attempt shows whether the proxy or the broker is at fault.
            level = logging.DEBUG if was_reset else logging.WARNING
            log.log(level, "the connection to %s has ended: %s", self.route.address, message)
        failure = rpc_error(error)
        expired = self.welcomed and error.code() == grpc.StatusCode.UNAUTHENTICATED
        if error.code() == grpc.StatusCode.ABORTED or failure.field == "hello.session_id":
            # Another client has taken over the session id, so begin a new session.
            self.session_id = ""
        elif error.code() in FATAL_CODES and not expired and not is_proxy_error(error):
            if error.code() == grpc.StatusCode.UNAUTHENTICATED and "authorization" not in dict(self.metadata):
                return HubError(f"{failure} (the SDK sends the token in AGENTHUB_CLIENT_TOKEN)", failure.code)
            return failure
        return None

    def _current_credentials(self) -> tuple[str, grpc.ChannelCredentials | None]:
        while not self.terminated.is_set():
            try:
                return self._settings.token().strip(), self._settings.credentials()
            except Exception:
                if not self.incarnation:
                    raise
                # A file may be in the middle of a rotation, which must not end the session.
                log.warning("the token or the certificates can't be read now", exc_info=True)
                self.terminated.wait(1)
        return "", None

    def _connect(self) -> Iterable[session_pb2.ServerFrame] | None:
        """Opens a stream and sends the hello with the session's state. Returns None if the session has ended."""
        token, credentials = self._current_credentials()
        with self.lock:
            if self.terminated.is_set():
                return None
            self.outgoing = SendQueue(self.numbers, self._durability)
            self.incarnation += 1
            self.welcomed, self.partitions = False, {}
            self._last_frame_at = time.monotonic()
            self._greet()
            self._end_connection()
            metadata = {"authorization": token and f"Bearer {token}", "agenthub-namespace": self._settings.namespace}
            metadata["agenthub-reads-payload-refs"] = "1"
            self.metadata = tuple((name, value) for name, value in metadata.items() if value)
            address, spare = self._spare or (self._redirect or next(self._addresses), None)
            self.route = Route(
                address, credentials, self._settings.server_name, self.metadata, self._settings.credentials
            )
            self._channel, self._spare = spare or Channel(self.route), None
            self._silence = SilenceWatch(self.route, self._channel, self._settings.addresses, self._move)
            if self._redirect:
                self._redirect_timer = start_timer(REDIRECT_MS, self._channel.close)
            # A redirect is tried once; after that the configured addresses apply again.
            self._redirect, self._drain_deadline = "", math.inf
            channel = self._channel.raw
            self.broker = broker_pb2_grpc.BrokerStub(channel)
            self.admin = admin_pb2_grpc.AdminStub(channel)
            self.registry = registry_pb2_grpc.RegistryStub(channel)
            self.payloads = payload_pb2_grpc.PayloadsStub(channel)
            # Unlike the stub, this takes frames that are serialized already.
            connect: grpc.StreamStreamMultiCallable[bytes, session_pb2.ServerFrame] = channel.stream_stream(
                "/agenthub.v1.Broker/Connect", None, session_pb2.ServerFrame.FromString
            )
            self._stream = connect(self._counted(self.outgoing.frames()), metadata=self.metadata)
            return self._stream

    def _end_connection(self) -> None:
        """Cleans up after a connection whose stream has ended."""
        if self._is_leaving:
            threading.Thread(target=self._channel.close_after_calls, args=[self.terminated], daemon=True).start()
        else:
            self._channel.close()
        if self._redirect_timer:
            self._redirect_timer.cancel()
            self._avoid(self.route.address)
        self._is_leaving, self._redirect_timer = False, None

    def _counted(self, frames: Iterator[bytes]) -> Iterator[bytes]:
        for frame in frames:
            self.proxy_cuts.sent(len(frame))
            yield frame
