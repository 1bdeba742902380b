"""The name of a hub without `agent`."""

import re
import secrets
import socket


def generated_name() -> str:
    """It has the host, so that results and the console show where a task has run."""
    host = re.sub(r"\..*|[^A-Za-z0-9_-]", "", socket.gethostname())[:63]
    return f"client-{host}-{secrets.token_hex(8)}"
