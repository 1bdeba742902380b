"""Parses broker addresses into gRPC targets."""

import ipaddress
import re

DEFAULT_PORT = 50051

# A target with a resolver scheme: https://github.com/grpc/grpc/blob/master/doc/naming.md
GRPC_TARGET = re.compile(r"(?:dns|unix|unix-abstract|ipv4|ipv6|xds):.|(?!grpc:)[a-z][a-z\d+.-]*:///.")
HOST_AND_PORT = re.compile(r"(?:\[(?P<ipv6>[^\]]+)\]|(?P<name>[^\s\x00-\x1f\x7f:/@?#\[\]]+))(?::(?P<port>.*))?")


def parse_addresses(text: str, source: str, default_port: int = DEFAULT_PORT) -> list[str]:
    """The targets in a comma-separated list of `host`, `host:port`, `grpc://host:port` or gRPC targets.

    Raises ValueError that names `source`, the argument or variable that the text came from.
    """
    targets = []
    for address in map(str.strip, text.split(",")):
        target = address if GRPC_TARGET.match(address) else host_and_port(address, default_port)
        if target is None:
            without_login = re.sub(r"[^/]*@", "", address)
            raise ValueError(f"{source} must be a host and a port, such as localhost:50051, not {without_login!r}")
        targets.append(target)
    return targets


def parse_port(digits: str) -> int | None:
    """The port number, or None if the text is not a valid port."""
    return int(digits) if re.fullmatch("[0-9]{1,5}", digits) and 1 <= int(digits) <= 65535 else None


def host_and_port(address: str, default_port: int) -> str | None:
    authority = re.sub(r"(?i)^grpc://(.*?)/?$", r"\1", address)
    if is_ipv6(authority):
        return f"[{authority}]:{default_port}"
    if not (match := HOST_AND_PORT.fullmatch(authority)):
        return None
    host = f"[{match['ipv6']}]" if is_ipv6(match["ipv6"] or "") else match["name"]
    port = default_port if match["port"] is None else parse_port(match["port"])
    return f"{host}:{port}" if host and port else None


def is_loopback(target: str) -> bool:
    """Whether a gRPC target names this machine."""
    host = re.sub(r"^(dns|ipv4|ipv6):(///)?|:\d+$", "", target).strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def is_ipv6(text: str) -> bool:
    try:
        ipaddress.IPv6Address(text)
    except ValueError:
        return False
    return True
