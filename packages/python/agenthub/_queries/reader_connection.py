"""A connection for task events, and its calls. Everything here runs on the loop of the readers."""

import asyncio
from dataclasses import dataclass, field
from typing import Any

import grpc

from agenthub._connection.route import Route
from agenthub._connection.silence import MAX_SPARES
from agenthub.v1.broker_pb2 import ReadEventStreamsResponse

BROKER_HEADER = "agenthub-broker"


@dataclass(eq=False)
class Connection:
    route: Route
    channel: grpc.aio.Channel
    calls: set["Call"] = field(default_factory=set)
    takes_calls: bool = True
    has_read_events: bool = False
    brokers: set[str] = field(default_factory=set)
    """The brokers that have served its calls. Behind a load balancer, they may differ from the broker of the session."""
    spares: list[grpc.aio.Channel] = field(default_factory=list)
    connecting_s: float = 0

    def abandon(self) -> None:
        """Makes the readers resume on another connection."""
        self.takes_calls = False
        self._interrupt_calls()

    def hedge(self, seconds: float, hedge_s: float) -> list[grpc.aio.Channel]:
        """Opens further channels while the first is not established: a load balancer may have chosen a silent broker.

        `seconds` have passed since the last call. Returns the channels to close.
        """
        if self.channel.get_state() == grpc.ChannelConnectivity.CONNECTING:
            self.connecting_s += seconds
            if len(self.spares) < MAX_SPARES and self.connecting_s >= hedge_s * (len(self.spares) + 1):
                self.spares.append(self.route.dial_async())
            states = [spare.get_state(try_to_connect=True) for spare in self.spares]
            if grpc.ChannelConnectivity.READY not in states:
                return []
            ready = states.index(grpc.ChannelConnectivity.READY)
            self.channel, self.spares[ready] = self.spares[ready], self.channel
            self._interrupt_calls()
        unused, self.spares, self.connecting_s = self.spares, [], 0
        return unused

    def _interrupt_calls(self) -> None:
        for call in self.calls:
            call.is_interrupted = True
            call.stream.cancel()


@dataclass(eq=False)
class Call:
    """One `ReadEventStreams` call."""

    connection: Connection
    stream: Any
    """A `grpc.aio.StreamStreamCall`."""
    is_interrupted: bool = False
    has_headers: bool = False

    async def read(self) -> ReadEventStreamsResponse | None:
        """The next response, or None if the call has ended with OK."""
        try:
            if not self.has_headers:
                headers, self.has_headers = await self.stream.initial_metadata(), True
                self.connection.brokers.update(map(str, headers.get_all(BROKER_HEADER)))
            response = await self.stream.read()
        except asyncio.CancelledError:
            if not self.is_interrupted or ((task := asyncio.current_task()) and task.cancelling()):
                raise
            raise unavailable("the broker is silent") from None
        return None if response is grpc.aio.EOF else response


def unavailable(details: str) -> grpc.RpcError:
    empty = grpc.aio.Metadata()
    return grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, empty, empty, details, "")
