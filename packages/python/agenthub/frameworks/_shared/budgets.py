"""Bounds the time for reading values that are only compared. The deps of an agent may hold a whole database."""

import contextlib
import math
import zlib
from typing import Any

from agenthub.frameworks._shared import shapes

BYTES_PER_VALUE = 40
SAMPLE_LENGTH = 32
VALUES_PER_SAMPLE = 3
TEXTS = str, bytes, bytearray


class Budget:
    """The number of values that may still be read. A long text or buffer counts as many values."""

    def __init__(self, values: float = math.inf) -> None:
        self.values, self.refused = values, 0
        self.unread: list[object] = []
        """The texts that were shortened."""

    def take(self, values: int) -> bool:
        """Takes nothing if the budget is too small."""
        if values > self.values:
            self.refused += values
            return False
        self.values -= values
        return True

    def take_items(self, items: Any) -> bool:
        """For a collection whose texts can't be shortened, such as the keys of a dictionary."""
        if len(items) > self.values:
            return False
        return self.take(len(items) + sum(len(each) for each in list(items) if type(each) is str) // BYTES_PER_VALUE)

    def shortened(self, value: Any) -> Any:
        """The value itself, or a sample or the length of a text that is too long."""
        is_long = issubclass(type(value), TEXTS) and len(value) > 3 * SAMPLE_LENGTH
        if not is_long or self.take(len(value) // BYTES_PER_VALUE):
            return value
        self.unread.append(value)
        return sample_of(value) if self.take(VALUES_PER_SAMPLE) else len(value)

    def checksum_of(self, value: Any) -> int:
        """What can be seen of a large container, an array, a buffer or a queue without I/O."""
        kind = type(value)
        if issubclass(kind, shapes.CONTAINERS):
            return len(value)
        with contextlib.suppress(BufferError, TypeError, ValueError):
            if kind.__module__ in ("queue", "asyncio.queues"):
                return int(value.qsize())
            if kind.__name__ in ("StringIO", "BytesIO"):
                return int(value.tell())
            with memoryview(value) as view:
                is_affordable = self.take(view.nbytes // BYTES_PER_VALUE)
                return zlib.crc32(view if is_affordable else sample_of(view.cast("B")).encode())
        return 0


def sample_of(sequence: Any) -> str:
    """The length, both ends, and evenly spaced items."""
    parts = sequence[:SAMPLE_LENGTH], sequence[:: len(sequence) // SAMPLE_LENGTH + 1], sequence[-SAMPLE_LENGTH:]
    return ascii([len(sequence), *(each if isinstance(each, str) else bytes(each).hex() for each in parts)])
