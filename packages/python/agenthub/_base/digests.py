"""The hash from which all SDKs derive the ids of sub-tasks and steps."""

import hashlib


def digest(*parts: str | bytes) -> str:
    """32 hex digits. Each part is prefixed with its length, so no two lists of parts have the same input."""
    hashed = hashlib.sha256()
    for part in parts:
        data = part.encode() if isinstance(part, str) else part
        hashed.update(len(data).to_bytes(4, "big"))
        hashed.update(data)
    return hashed.hexdigest()[:32]
