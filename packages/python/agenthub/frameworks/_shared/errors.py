"""Gives a program the exception of a step's function instead of a plain `StepError`, also in later runs."""

import contextlib
import json
import time
from functools import partial

from agenthub._base.digests import digest
from agenthub._steps.ids import DETAILS_STEP
from agenthub._steps.notes import NOTE, Note, note_of
from agenthub._steps.service_errors import diagnose
from agenthub._tasks.step_errors import StepError, link_failure, step_error
from agenthub._workers.job import Job
from agenthub._workers.step_methods import adapter_step
from agenthub._workers.steps.outcomes import FIELDS_BYTES
from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks._shared.changes import note_change
from agenthub.frameworks._shared.error_forms import also_step_error, described, original_of, rebuilt
from agenthub.frameworks._shared.refusals import began_in_version_1, run_of
from agenthub.v1 import stream_pb2

# The body of an HTTP error may be a web page.
VALUE_BYTES = 32 * 1024
SHORT_VALUE_BYTES = 400
PUBLIC_FIELDS_BYTES = 1024
NOTE_BYTES = FIELDS_BYTES - PUBLIC_FIELDS_BYTES - 256


async def carrier_of(
    job: Job, error: Exception, recorded: stream_pb2.StepError, note: Note, *, step_errors: bool
) -> StepError:
    """The exception that makes the running step record the error with its description, and the note."""
    run = run_of(job)
    carrier = step_error(run.scope().name, recorded)
    is_own = type(error) is not StepError
    carrier.fields = dict(each for each in carrier.fields.items() if 'headers"' not in json.dumps(each).lower())
    while len(json.dumps(carrier.fields)) > PUBLIC_FIELDS_BYTES:
        carrier.fields.popitem()
    whole = note | {"error": described(error, VALUE_BYTES)} if is_own else note
    if is_own and len(json.dumps(whole)) > NOTE_BYTES and diagnose(error, time.time()).kind == "outage":
        # The broker would take a further step for the end of the outage.
        whole["error"] = described(error, SHORT_VALUE_BYTES, 1)
    carrier.fields[NOTE] = whole
    if len(json.dumps(whole)) > NOTE_BYTES:
        details = {name: whole.pop(name) for name in ("error", "state", "filled", "edited") if name in whole}
        key = digest(json.dumps(details))[:16]
        whole["details"] = run.scope().prepare().peek(DETAILS_STEP, key)
        await resolved(adapter_step(job, "framework", DETAILS_STEP, lambda: {NOTE: details}, key=key))
    return carrier


def take_note(job: Job, failure: StepError) -> Note:
    """Removes from a recorded error what `carrier_of` has added, and returns it."""
    run = run_of(job)
    note: Note = failure.fields.pop(NOTE, {})
    if details := run.journal.steps.get(note.get("details", "")):
        return note | note_of(details)
    # An error of replay version 1 has no fields. So the last line of its message describes it.
    text, _, line = failure.message.rpartition("\n")
    if not note and began_in_version_1(job) and line.startswith('{"class": '):
        with contextlib.suppress(ValueError):
            note["error"], failure.message = json.loads(line), text
    return note


def own_error(
    job: Job, failure: StepError, raised: Exception | None, note: Note, *, step_errors: bool
) -> BaseException:
    """What the program gets. Only the run that has called the function has `raised`."""
    error = None if raised is None else original_of(raised)
    if error is None and "error" in note:
        # If this worker has not loaded the class, the program gets the StepError, and must still repeat its calls.
        with contextlib.suppress(AttributeError, LookupError, TypeError, ValueError):
            error = rebuilt(note["error"], partial(note_missing_attribute, job))
            error.__cause__ = error.__cause__ or failure
    elif error is None and step_errors and began_in_version_1(job):
        error = failure.__cause__
    if error is None or type(error) is StepError:
        return failure
    failure.__cause__ = None
    if step_errors:
        # Some classes can't be extended.
        with contextlib.suppress(AttributeError, TypeError):
            error = also_step_error(error, failure)
    link_failure(error, failure)
    return error


def note_missing_attribute(job: Job, kind: str, name: str) -> None:
    change = f"the program reads the attribute {name!r} of a recorded {kind}, which could not be stored"
    note_change(job, change, "decide by attributes that are data")
