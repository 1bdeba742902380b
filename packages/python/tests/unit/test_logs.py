import logging

from agenthub._base import logs
from agenthub._base.logs import LimitedLog, log


def test_the_log_escapes_control_characters_in_arguments_and_exceptions(caplog):
    error = ValueError("\x1b]0;title\x07 \x9b2J")
    log.warning("task %s, attempt %d", "a\x1b[2J\r\nb\u202e é", 2, exc_info=error)
    assert "task a\\x1b[2J\\r\\nb\\u202e é, attempt 2\n" in caplog.text
    assert "ValueError: \\x1b]0;title\\x07 \\x9b2J" in caplog.text
    assert caplog.records[0].exc_info[1] is error


def test_each_message_has_a_limit_and_the_next_window_counts_the_omitted_lines(caplog, monkeypatch):
    limited = LimitedLog()
    for message in ["down"] * 13 + ["other"]:
        limited.log(logging.WARNING, message)
    monkeypatch.setattr(logs, "WINDOW_S", 0)
    limited.log(logging.WARNING, "down")
    assert caplog.messages == ["down"] * 10 + ["other", "down (3 such lines were omitted)"]


def test_a_line_break_in_an_exception_starts_no_line_of_the_log(caplog):
    try:
        raise ValueError("a\n\nINFO forged") from KeyError("b")
    except ValueError as error:
        log.warning("failed", exc_info=error)
    assert "\nValueError: a\n  | \n  | INFO forged\n" in caplog.text
    assert "exception:\n\nTraceback (most recent call last):\n  File " in caplog.text
