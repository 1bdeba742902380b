from agenthub._base.logs import log


def test_the_log_escapes_control_characters_in_arguments_and_exceptions(caplog):
    error = ValueError("\x1b]0;title\x07 \x9b2J")
    log.warning("task %s, attempt %d", "a\x1b[2J\r\nb\u202e é", 2, exc_info=error)
    assert "task a\\x1b[2J\\r\\nb\\u202e é, attempt 2\n" in caplog.text
    assert "ValueError: \\x1b]0;title\\x07 \\x9b2J" in caplog.text
    assert caplog.records[0].exc_info[1] is error
