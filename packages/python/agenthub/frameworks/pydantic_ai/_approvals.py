"""Asks the task's caller about the tool calls that need an approval."""

from dataclasses import replace

from pydantic_ai import DeferredToolRequests, DeferredToolResults, ToolCallPart, ToolDenied

from agenthub.frameworks._shared.approvals import ask_approval, earlier_answerers, is_asked
from agenthub.frameworks._shared.approvers import AnswerersOption
from agenthub.frameworks.pydantic_ai._run import Run


async def ask_about_all(run: Run, requests: DeferredToolRequests) -> DeferredToolResults:
    approvals = {call.tool_call_id: await denial_of(run, call) or True for call in requests.approvals}
    return requests.build_results(approvals={**approvals})


async def denial_of(run: Run, call: ToolCallPart) -> ToolDenied | None:
    """Asks about the call, unless an earlier run has executed it because no rule required an approval then."""
    if not has_earlier_question(run, call):
        if run.recorded_tool(call.tool_name, call.tool_call_id):
            return None
        await run.steps.check_deadline()
    answerers, key = answerers_of(run, call), run.next_call_key(call.tool_call_id)
    run.asked.add(call.tool_call_id)
    await run.showing.mark_question(call, key)
    # The model's arguments are the same in every run. The validated ones may have a random default.
    if approval := await ask_approval(run.job, call.tool_name, key, call.args_as_dict(), answerers):
        run.approved[call.tool_call_id] = key
        return None
    return ToolDenied(approval.reason) if approval.reason else ToolDenied()


def answerers_of(run: Run, call: ToolCallPart) -> AnswerersOption:
    """A function decides by the arguments that the tool will get."""
    option = run.options.answerers
    if not callable(option):
        return option
    validated = run.validated.get((call.tool_name, call.args_as_json_str()))
    arguments = call.args_as_dict() if validated is None else validated
    if validated is None and has_earlier_question(run, call):
        return earlier_answerers(run.job, call.tool_name, run.upcoming_call_key(call.tool_call_id), arguments)
    return lambda request: option(replace(request, arguments=arguments))


def has_earlier_question(run: Run, call: ToolCallPart) -> bool:
    """Whether an earlier run has asked about the call, and this one has not."""
    if call.tool_call_id in run.approved.keys() & run.asked:
        return False
    return is_asked(run.job, call.tool_name, run.upcoming_call_key(call.tool_call_id), call.args_as_dict())
