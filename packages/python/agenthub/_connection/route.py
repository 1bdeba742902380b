"""How to reach one broker."""

from dataclasses import dataclass

import grpc

CHANNEL_OPTIONS: list[tuple[str, int | str]] = [
    # Otherwise a new channel reuses the connection of another channel, even a dead one.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.max_receive_message_length", -1),
]


@dataclass(frozen=True, eq=False)
class Route:
    """The address and the credentials of one connection attempt of a session."""

    address: str
    credentials: grpc.ChannelCredentials | None = None
    server_name: str = ""
    metadata: tuple[tuple[str, str], ...] = ()

    def dial(self) -> grpc.Channel:
        if not self.credentials:
            return grpc.insecure_channel(self.address, CHANNEL_OPTIONS)
        return grpc.secure_channel(self.address, self.credentials, self._tls_options())

    def dial_async(self) -> grpc.aio.Channel:
        """A channel for the running event loop."""
        if not self.credentials:
            return grpc.aio.insecure_channel(self.address, CHANNEL_OPTIONS)
        return grpc.aio.secure_channel(self.address, self.credentials, self._tls_options())

    def _tls_options(self) -> list[tuple[str, int | str]]:
        override = [("grpc.ssl_target_name_override", self.server_name)] if self.server_name else []
        return [*CHANNEL_OPTIONS, *override]
