"""Where and how to connect: the arguments of a `Hub`, completed from the environment."""

import functools
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TypeAlias

import grpc

from agenthub._base.arguments import InvalidArgument, checked_name
from agenthub._connection.addresses import DEFAULT_PORT, parse_addresses, parse_port

Token = str | Callable[[], str]
Tls: TypeAlias = bool | grpc.ChannelCredentials
Environment = Mapping[str, str]

# In the order of the arguments of `grpc.ssl_channel_credentials`.
TLS_FILES = "AGENTHUB_CLIENT_CA_FILE", "AGENTHUB_CLIENT_KEY_FILE", "AGENTHUB_CLIENT_CERT_FILE"
# All variables that select a broker, or secure the connection to it.
CONNECTION_VARIABLES = (
    *("AGENTHUB_CLIENT_HOST", "AGENTHUB_CLIENT_PORT", "AGENTHUB_BROKER_ADDR", "AGENTHUB_BROKER_PORT"),
    *("AGENTHUB_CLIENT_TOKEN", "AGENTHUB_CLIENT_TOKEN_FILE"),
    *("AGENTHUB_CLIENT_TLS", "AGENTHUB_CLIENT_SERVER_NAME", *TLS_FILES),
)
# A Kubernetes Service named agenthub-broker sets AGENTHUB_BROKER_PORT=tcp://10.0.0.7:50051 in every pod.
SERVICE_LINK = re.compile("(tcp|udp|sctp)://")


@dataclass(frozen=True)
class Settings:
    """The functions are called for each connection, so that renewed tokens and certificates are used.

    `credentials` returns the same object until a file changes.
    """

    addresses: list[str]
    token: Callable[[], str]
    credentials: Callable[[], grpc.ChannelCredentials | None]
    server_name: str
    namespace: str
    has_credentials: bool = False


def resolve_settings(
    env: Environment,
    address: str | None = None,
    token: Token | None = None,
    tls: Tls | None = None,
    namespace: str | None = None,
) -> Settings:
    """Takes each argument that is None from `env`. Raises ValueError that names the invalid argument or variable."""
    if not (token is None or isinstance(token, str) or callable(token)):
        # Without the value, because errors are logged.
        raise InvalidArgument(f"token must be text, or a function that returns text, not {type(token).__name__}")
    if tls and not isinstance(tls, (bool, grpc.ChannelCredentials)):
        raise InvalidArgument(
            f"tls must be True, or the result of grpc.ssl_channel_credentials, not {type(tls).__name__}"
        )
    return Settings(
        addresses=addresses_from(env)
        if address is None
        else parse_addresses(checked_name(address, "address"), "address"),
        token=token_from(env) if token is None else token if callable(token) else lambda: token,
        credentials=credentials_from(env) if tls is None else functools.cache(lambda: credentials_of(tls)),
        server_name=value_of(env, "AGENTHUB_CLIENT_SERVER_NAME") if tls is None else "",
        namespace=value_of(env, "AGENTHUB_CLIENT_NAMESPACE")
        if namespace is None
        else checked_name(namespace, "namespace"),
        has_credentials=bool(token_from(env)() if token is None else token)
        or isinstance(tls, grpc.ChannelCredentials)
        or bool(value_of(env, TLS_FILES[-1])),
    )


def local_environment(address: str) -> dict[str, str]:
    """The variables with which `Hub()` reaches a local broker, which has neither tokens nor TLS.

    A variable that must not apply is empty instead of deleted, because `load_dotenv()` sets each missing variable.
    """
    return dict.fromkeys(CONNECTION_VARIABLES, "") | {"AGENTHUB_CLIENT_HOST": address}


def value_of(env: Environment, variable: str) -> str:
    return env.get(variable, "").strip()


def addresses_from(env: Environment) -> list[str]:
    port = port_from(env)
    for variable in "AGENTHUB_CLIENT_HOST", "AGENTHUB_BROKER_ADDR":
        if value := value_of(env, variable):
            return parse_addresses(value, variable, port)
    return [f"localhost:{port}"]


def port_from(env: Environment) -> int:
    for variable in "AGENTHUB_CLIENT_PORT", "AGENTHUB_BROKER_PORT":
        if (value := value_of(env, variable)) and not SERVICE_LINK.match(value):
            # Go programs write a port as `:50051`.
            if port := parse_port(value.removeprefix(":")):
                return port
            raise ValueError(f"{variable} must be a port number from 1 to 65535, not {value!r}")
    return DEFAULT_PORT


def token_from(env: Environment) -> Callable[[], str]:
    variable, had_token = "AGENTHUB_CLIENT_TOKEN_FILE", False

    def token() -> str:
        nonlocal had_token
        if (content := read_text(env, variable)) is None:
            return value_of(env, "AGENTHUB_CLIENT_TOKEN")
        if content.strip():
            had_token = True
        elif had_token:
            # The file is being rewritten. A file that has always been empty means that the broker needs no token.
            raise ValueError(f"{variable}: {value_of(env, variable)!r} is empty")
        return content.strip()

    token()  # Reports an unreadable file at once.
    return token


def credentials_of(tls: Tls) -> grpc.ChannelCredentials | None:
    return grpc.ssl_channel_credentials() if tls is True else tls or None


def credentials_from(env: Environment) -> Callable[[], grpc.ChannelCredentials | None]:
    _, key, certificate = TLS_FILES
    if bool(value_of(env, key)) != bool(value_of(env, certificate)):
        raise ValueError(f"{certificate} and {key} must be set together")
    implied = any(value_of(env, variable) for variable in (*TLS_FILES, "AGENTHUB_CLIENT_SERVER_NAME"))
    if not (flag_of(env, "AGENTHUB_CLIENT_TLS") or implied):
        return lambda: None

    credentials_for = functools.lru_cache(1)(grpc.ssl_channel_credentials)

    def credentials() -> grpc.ChannelCredentials:
        return credentials_for(*(read_pem(env, variable) for variable in TLS_FILES))

    credentials()  # Reports an unreadable file at once.
    return credentials


def flag_of(env: Environment, variable: str) -> bool:
    value = value_of(env, variable)
    if value.lower() in ("true", "1", "yes", "on"):
        return True
    if value.lower() in ("false", "0", "no", "off", ""):
        return False
    raise ValueError(f"{variable} must be true or false, not {value!r}")


def read_pem(env: Environment, variable: str) -> bytes | None:
    if (text := read_text(env, variable)) is None:
        return None
    if "-----BEGIN " not in text:
        raise ValueError(f"{variable}: {value_of(env, variable)!r} is not a PEM file")
    return text.encode()


def expand_home(path: str) -> Path:
    """Replaces a leading `~/`, which a shell leaves in `--data-dir=~/hub` and in a quoted variable."""
    return Path(path).expanduser() if path == "~" or path.startswith("~/") else Path(path)


def read_text(env: Environment, variable: str) -> str | None:
    """The content of the file that the variable names, or None if the variable is unset."""
    if not (path := value_of(env, variable)):
        return None
    try:
        # UTF-16 without a byte order mark decodes, with NUL characters.
        if "\0" not in (text := expand_home(path).read_text("utf-8-sig")):
            return text
    except UnicodeError:
        pass
    except OSError as error:
        raise ValueError(f"{variable}: can't read {path!r}: {error}") from error
    raise ValueError(f"{variable}: {path!r} is not valid UTF-8; save it as UTF-8")
