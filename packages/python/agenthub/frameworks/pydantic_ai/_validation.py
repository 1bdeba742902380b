"""Keeps in force what the validators of an earlier run have decided about a response."""

import contextlib
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from pydantic import ValidationError
from pydantic_ai import ApprovalRequired, ModelRetry, RunContext, ToolCallPart

from agenthub._steps.notes import Note
from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks._shared.error_forms import described, rebuilt
from agenthub.frameworks._shared.errors import note_missing_attribute
from agenthub.frameworks._shared.steps import recorded_note
from agenthub.frameworks.pydantic_ai._approvals import has_earlier_question
from agenthub.frameworks.pydantic_ai._run import Run

REJECTIONS = ValidationError, ModelRetry
# The member of a model step's note with the errors of the previous response.
REJECTED = "rejected"


async def rejected_as_before(run: Run, place: str, validate: Callable[[], object]) -> Any:
    """Validates, and rejects what an earlier run has rejected, because the next response depends on that."""
    # A hook may validate again after it has repaired the value.
    run.rejected.pop(place, None)
    if earlier := earlier_rejection(run, place):
        try:
            run.rejected[place] = rebuilt(earlier, partial(note_missing_attribute, run.job))
        except LookupError:
            run.rejected[place] = ModelRetry(earlier["text"])
    try:
        value = await resolved(validate())
    except REJECTIONS as error:
        run.rejected[place] = error
        raise
    check_not_rejected(run, place)
    return value


def earlier_rejection(run: Run, place: str) -> Any:
    return recorded_note(run.job, *run.upcoming_step("model")).get(REJECTED, {}).get(place)


def check_not_rejected(run: Run, place: str) -> None:
    if place in run.rejected:
        raise run.rejected[place]


def take_rejections(run: Run) -> Note:
    """For the record of the next response."""
    rejected, run.rejected = run.rejected, {}
    errors = {place: described(error, sys.maxsize, causes=0) for place, error in rejected.items()}
    return {REJECTED: errors} if errors else {}


def place_of_call(ctx: RunContext[Any]) -> str:
    """The arguments are validated again after an approval."""
    return f"{ctx.run_step}/{ctx.tool_call_id}{'/approved' * ctx.tool_call_approved}"


async def validated_arguments(
    run: Run, ctx: RunContext[Any], call: ToolCallPart, validate: Callable[[], object]
) -> Any:
    """A call that an earlier run has completed stays valid. Its tool does not run, so the model's JSON is enough."""
    is_asked = not ctx.tool_call_approved and has_earlier_question(run, call)
    place, has_next_response = place_of_call(ctx), run.has_record("model")
    is_complete = run.recorded_tool(call.tool_name, call.tool_call_id) or (is_asked and has_next_response)
    # A rejected call takes no key, so the records under its key are those of a later call with the same id.
    if earlier_rejection(run, place) or not is_complete:
        try:
            return await rejected_as_before(run, place, validate)
        except REJECTIONS:
            if not has_next_response and (is_asked or run.has_tried_tool(call.tool_name, call.tool_call_id)):
                run.steps.check_rejection(is_new=True)
            raise
    with contextlib.suppress(*REJECTIONS):
        return await resolved(validate())
    tool, arguments = ((ctx.tool_manager and ctx.tool_manager.tools) or {})[call.tool_name], call.args_as_dict()
    names = (f"validate:{each}" for each in (call.tool_name, *run.tool_names))
    # The run must also pass the recorded step of `args_validator`. An earlier question is repeated in any case.
    if tool.args_validator_func and any(run.has_record(each, call.tool_call_id) for each in names):
        with contextlib.suppress(ApprovalRequired):
            await resolved(tool.args_validator_func(ctx, **arguments))
    return arguments
