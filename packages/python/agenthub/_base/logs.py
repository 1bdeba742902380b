"""The SDK's logger, which escapes control characters in the text that it is given."""

import logging
import math
import re
import threading
import time
import traceback

log = logging.getLogger("agenthub")

WINDOW_S = 60
LINES_PER_WINDOW = 10

# C0 without tab and line feed, DEL, C1, line separators, bidirectional overrides, and surrogates.
CONTROL = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


def printable(text: str) -> str:
    """Replaces the characters that a terminal would interpret with their Python escapes. Line feeds stay."""
    return CONTROL.sub(lambda match: ascii(match[0])[1:-1], text)


def escape_record(record: logging.LogRecord) -> bool:
    """A logging filter: ids, names and error messages come from other agents, and must not control the terminal."""
    if isinstance(record.args, tuple):
        record.args = tuple(
            arg if isinstance(arg, (int, float)) else printable(str(arg)).replace("\n", "\\n") for arg in record.args
        )
    if record.exc_info:
        # Formatters use this text instead of formatting the exception again.
        parts = traceback.format_exception(*record.exc_info)
        record.exc_text = printable("\n".join(map(marked, parts)))
    return True


def marked(part: str) -> str:
    """A part of a traceback without its final line feed. The further lines of an exception's message get a mark."""
    text = part.removesuffix("\n")
    # Frames are indented, and the sentence between two exceptions follows an empty line.
    return text if text[:1].isspace() else text.replace("\n", "\n  | ")


log.addFilter(escape_record)


class LimitedLog:
    """Logs the failures that are not final, of which an outage may cause thousands. Each message has its own limit."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        # The start of the window, and the number of lines in it.
        self._windows: dict[str, tuple[float, int]] = {}

    def log(self, level: int, message: str, *args: object, exc_info: BaseException | None = None) -> None:
        """A line above the limit gets the level DEBUG. The first line of the next window has the number of those."""
        now, omitted = time.monotonic(), 0
        with self._lock:
            start, count = self._windows.get(message, (-math.inf, 0))
            if now - start >= WINDOW_S:
                start, count, omitted = now, 0, count - LINES_PER_WINDOW
            self._windows[message] = start, count + 1
        if omitted > 0:
            message, args = f"{message} (%d such lines were omitted)", (*args, omitted)
        log.log(level if count < LINES_PER_WINDOW else logging.DEBUG, message, *args, exc_info=exc_info)
