"""Each call of a job, times each way to use or misuse it, in one worker process."""

import inspect
import uuid
from pathlib import Path

import pytest
from mistakes import CALLS
from programs import Program
from waiting import TIMEOUT_S, until

from agenthub import Hub, Job

HERE = Path(__file__).parent
WAITS = "ask", "receive", "sleep"
COROUTINES = "step", "take_inputs", *WAITS
SUBTASKS = "request", "publish", "cleanup"
WRITES = "emit", "save"
# These are best effort, or have no effect of their own.
HARMLESS = "progress", "extend", "bind"
RETURNING = *COROUTINES, *SUBTASKS, *WRITES, *HARMLESS, "report_cost"

QUIET, LATE = "no warning", "an error for the caller"
FAILS = NOT_AWAITED, FAILED, REFUSED = "was never awaited", "has failed, but", "was called after the handler"

# The kind of handler, its use of the call, the calls for which that use is possible, and what must happen.
TABLE = [
    ("both", "awaited", RETURNING, QUIET),
    ("both", "awaited later", SUBTASKS, QUIET),
    ("async", "awaited later", COROUTINES, QUIET),
    ("both", "gathered", SUBTASKS, QUIET),
    ("async", "gathered", (*COROUTINES, *WRITES), QUIET),
    ("both", "failure caught", ("step", *SUBTASKS), QUIET),
    ("both", "loses a race", ["request"], QUIET),
    ("async", "loses a race", WAITS, QUIET),
    ("both", "cancelled", ["request"], QUIET),
    ("async", "cancelled", WAITS, QUIET),
    *(
        row
        for use in ("not awaited", "in a comprehension")
        for row in (
            ("async", use, COROUTINES, NOT_AWAITED),
            ("both", use, ["request"], NOT_AWAITED),
            ("both", use, ("publish", "cleanup", *WRITES), QUIET),
        )
    ),
    ("async", "task forgotten at once", COROUTINES, REFUSED),
    ("async", "task forgotten", (*WAITS, "request"), NOT_AWAITED),
    ("async", "task forgotten in a step", WAITS, NOT_AWAITED),
    ("async", "coroutine forgotten", ("step", "ask"), REFUSED),
    ("async", "coroutine forgotten", ("receive", "sleep", "take_inputs"), QUIET),
    ("async", "fails unobserved", ["step"], FAILED),
    ("both", "fails unobserved", SUBTASKS, FAILED),
    ("both", "left unfinished", ["publish"], QUIET),
    ("both", "after the return", (*COROUTINES, *SUBTASKS, *WRITES, "suspend", "report_cost"), LATE),
    ("both", "after the return", HARMLESS, QUIET),
]
ROWS = {
    (kind, method, use): expected
    for kinds, use, methods, expected in TABLE
    for kind in (("async", "thread") if kinds == "both" else [kinds])
    for method in methods
}


@pytest.fixture(scope="module")
def worker(address):
    """Runs all rows at once. Gives the process, and the stream of each row."""
    mailbox = f"type:{uuid.uuid4().hex}"
    env = {"MAILBOX": mailbox, "PYTHONPATH": f"{HERE.parent}:{HERE.parent.parent}"}
    program = Program(HERE, ["-m", "agenthub", "run", "mistakes:app", "--broker", address], env)
    try:
        with Hub(address) as hub:
            requests = {
                row: hub.request(f"{mailbox}-{row[0]}", row[1:], id=uuid.uuid4().hex, retain=True) for row in ROWS
            }
            yield program, hub, requests
    finally:
        program.kill()


def test_each_call_of_a_job_has_rows():
    methods = {name for name, _ in inspect.getmembers(Job, inspect.isfunction) if not name.startswith("_")}
    assert methods == CALLS.keys() == {method for _, method, use in ROWS if use == "after the return"}


@pytest.mark.parametrize(("kind", "method", "use"), ROWS)
def test_a_use_of_a_call(worker, kind, method, use):
    program, hub, requests = worker
    expected, request = ROWS[kind, method, use], requests[kind, method, use]
    if expected in FAILS:
        error = request.exception(TIMEOUT_S)
        assert f"{method}(" in str(error)
        assert expected in str(error)
        assert error.result.attempts == 1
        return
    result = request.result(TIMEOUT_S)
    assert result.attempts == 1
    if expected == LATE:
        text = f"is called after the handler of task {result.task_id} has ended: wait there for"
        line = until(lambda: next((each for each in program.output.splitlines() if text in each), None))
        assert f" {method}(" in line
        return
    warnings = hub.get_task(result.to, result.task_id, include_history=True).result(TIMEOUT_S).replay_warnings
    assert warnings == ()
