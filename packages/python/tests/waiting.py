"""Synchronization for tests."""

import time

# Ends a test that hangs. It is no measure of speed.
TIMEOUT_S = 40


def until(condition):
    """Returns the first true value of `condition()`."""
    deadline = time.monotonic() + TIMEOUT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.01)
    return value


def state_of(hub, mailbox, task_id):
    found = hub.get_task(mailbox, task_id).result(TIMEOUT_S)
    return found and found.state


def round_trip(hub):
    """Returns when the hub has handled all frames that the broker has sent to it so far."""
    hub.cancel("nobody", "nothing").result(TIMEOUT_S)
