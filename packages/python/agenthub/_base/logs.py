"""The SDK's logger, which escapes control characters in the text that it is given."""

import logging
import re

log = logging.getLogger("agenthub")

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
        record.exc_text = printable(logging.Formatter().formatException(record.exc_info))
    return True


log.addFilter(escape_record)
