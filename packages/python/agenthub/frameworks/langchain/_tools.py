"""Asks for the approval of a tool call, and then runs the call as a step."""

import uuid
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from langchain.agents.middleware import HumanInTheLoopMiddleware, ToolCallRequest
from langchain_core.messages import ToolCall, ToolMessage, add_notification_metadata
from langgraph.types import interrupt

from agenthub._base.event_loops import running_loop
from agenthub._workers.job import Job
from agenthub.frameworks._keys import UniqueKeys, state_of
from agenthub.frameworks._shared import parts
from agenthub.frameworks._shared.approvals import (
    ANSWERERS_KEY,
    APPROVAL_SCHEMA,
    Approval,
    approval_of,
    approval_question,
    ask_approval,
    is_asked,
)
from agenthub.frameworks._shared.approvers import ApprovalRequest, answerers_for
from agenthub.frameworks._shared.calling import resolved
from agenthub.frameworks._shared.changes import is_catching_up
from agenthub.frameworks._shared.output import Output
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks._shared.stalls import watched
from agenthub.frameworks._shared.steps import is_recorded, recorded_step
from agenthub.frameworks.langchain._calls import Call, Hook, Settings, open_call
from agenthub.frameworks.langchain._errors import is_final
from agenthub.frameworks.langchain._invocations import Rules
from agenthub.frameworks.langchain._routes import require_routes, route_by_last_call

Approvals = HumanInTheLoopMiddleware[Any, Any, Any]

MARK_STEP = "show-approval"


async def tool_step(
    job: Job, settings: Settings, approvals: Sequence[Approvals], request: ToolCallRequest, handler: Hook
) -> Any:
    """In a sub-agent, outer middleware may have begun the step, and have applied the rules of the invocation."""
    tool, opened = request.tool_call, open_call()
    call = opened or Call(job, request.state, settings)
    call.tool_key = call.tool_key or key_of(call, tool)
    rules: list[Rules] = [each.interrupt_on for each in approvals if id(each.interrupt_on) not in call.invocation.rules]
    rules += () if opened else call.invocation.rules.values()
    message = await refusal_of(call, rules, request)
    if is_routed := (rules or message) and not any(each.interrupt_mode == "per_call" for each in approvals):
        require_routes(request)
    result = message or await (resolved(handler(request)) if opened else run_tool(call, request, handler))
    if is_routed:
        if message:
            call.invocation.refused.add(message.id)
        route_by_last_call(request, is_refused=bool(message) and not has_ended_at_refusal(call))
    return result


async def refusal_of(call: Call, rules: Sequence[Rules], request: ToolCallRequest) -> ToolMessage | None:
    tool = request.tool_call
    for refused, arguments, reason in call.turn.refusals if call.turn else ():
        if (refused, arguments) == (tool["name"], tool["args"]):
            return refusal(tool, reason)
    if not await needs_approval(call, rules, request) or (answer := await ask(call, tool)):
        return None
    if showing := call.invocation.showing:
        showing.denied.add(tool["id"])
    return refusal(tool, answer.reason)


def has_ended_at_refusal(call: Call) -> bool:
    """Whether an earlier run has ended the agent here, and has then suspended the task. Its response lacks `routes`."""
    if call.is_in_turn or call.invocation.routes_refusals or not is_catching_up(call.job):
        return False
    return not is_recorded(call.job, f"model{call.suffix}", call.invocation.model_key)


async def run_tool(call: Call, request: ToolCallRequest, handler: Hook) -> Any:
    job, tool = call.job, request.tool_call
    call.effects.configs.append(request.runtime.config)
    observed = replace(request, runtime=replace(request.runtime, **call.effects.overrides))

    async def run() -> object:
        # A sync tool must stay in its thread.
        seconds = call.options.stall_timeout_s if running_loop() else None
        with call.marking_errors():
            return await resolved(watched(partial(handler, observed), seconds))

    record = partial(recorded_step, job, step_errors=True) if call.is_in_turn else call.run.tool
    # A model may invent a name of any length.
    name = f"tool:{tool['name'].encode(errors='replace')[:200].decode(errors='ignore')}"
    return await call.step(record, name, run, call.tool_key, is_permanent=is_final)


def key_of(call: Call, tool: ToolCall) -> str:
    if not call.is_in_turn and call.run:
        return call.invocation.take(tool, call.suffix)
    # After a checkpoint, earlier calls are not passed again, so their number can't tell equal ids apart.
    return state_of(call.job, call.suffix, UniqueKeys).next(f"{tool['id']}:{call.node_task}{call.suffix}")


async def needs_approval(call: Call, all_rules: Sequence[Rules], request: ToolCallRequest) -> bool:
    name, job = request.tool_call["name"], call.job
    rules = [each[name] for each in all_rules if name in each]

    def decide() -> bool:
        applying = [rule for rule in rules if not (when := rule.get("when")) or when(request)]
        if any(not {"approve", "reject"} <= set(rule["allowed_decisions"]) for rule in applying):
            raise refuse(job, f"the approval of {name!r} is yes or no: allow the decisions 'approve' and 'reject'")
        return bool(applying)

    # A question that the task has asked stays, even if its rule is gone. `run_turn` asks outside the step of the node.
    outside = call.is_in_turn and bool(rules or not open_call())
    was_asked = is_asked(job, name, call.tool_key, request.tool_call["args"], outside=outside)
    if call.has_asked:
        return False
    call.has_asked = was_asked and call.is_in_turn and not rules
    # If `when` decided differently in a later run, a refused call would be executed.
    step = f"needs-approval:{name}"
    has_step = is_recorded(job, step, call.tool_key) or (any(rule.get("when") for rule in rules) and not was_asked)
    if call.is_in_turn or not has_step:
        return was_asked or decide()
    return bool(await resolved(call.run.decide(step, decide, call.tool_key)))


async def ask(call: Call, tool: ToolCall) -> Approval:
    subject = tool["name"], call.tool_key, tool["args"]
    if call.is_in_turn:
        question = approval_question(*subject)
        if answerers := answerers_for(call.job, call.options.answerers, ApprovalRequest(*subject)):
            question[ANSWERERS_KEY] = answerers
        return approval_of(interrupt(question, response_schema=APPROVAL_SCHEMA))
    is_shown = (showing := call.invocation.showing) and tool["id"] in showing.open
    # An earlier run may have had another `output`.
    if is_recorded(call.job, MARK_STEP, call.tool_key) or (is_shown and not is_asked(call.job, *subject)):
        # In a step, because the calls of a response run concurrently, and the answer to one may come first.
        mark = parts.approval_mark(str(tool["id"]), call.tool_key)
        await resolved(call.run.step(MARK_STEP, partial(emit_mark, call.output, mark), call.tool_key))
    answer: Approval = await resolved(ask_approval(call.job, *subject, call.options.answerers))
    return answer


def emit_mark(output: Output, mark: parts.Part) -> None:
    output.emit(mark)


def refusal(tool: ToolCall, reason: str) -> ToolMessage:
    """The message of HumanInTheLoopMiddleware."""
    advice = "The tool was not executed. Do not retry this tool call unless the user explicitly requests it."
    detail = f"reason: {reason}" if reason else f"id {tool['id']}. {advice}"
    text = f"User rejected the tool call for `{tool['name']}` with {detail}"
    message = ToolMessage(text, id=str(uuid.uuid4()), name=tool["name"], tool_call_id=tool["id"], status="error")
    return add_notification_metadata(message, source="hitl_interrupt_decision", data={"decision": "reject"})
