"""Decides which calls need an approval. A question that the task has asked stays, even if its rule is gone."""

import contextlib
import json
from collections.abc import Iterator
from typing import Any

import agents
from openai.types.responses import Response

from agenthub.frameworks._shared.approvals import ask_approval, is_asked
from agenthub.frameworks._shared.approvers import ApprovalRequest
from agenthub.frameworks._shared.steps import is_recorded
from agenthub.frameworks.openai_agents._decisions import decide
from agenthub.frameworks.openai_agents._events import Json
from agenthub.frameworks.openai_agents._items import OWN_CALLS
from agenthub.frameworks.openai_agents._proxies import call_program
from agenthub.frameworks.openai_agents._recording import Recording


class Policy:
    """Replaces `needs_approval`. If that decided differently in a later run, a refused call would be executed."""

    def __init__(self, recording: Recording, tool: Any) -> None:
        self.rule = tool.needs_approval
        self._recording, self._name = recording, f"needs-approval:{tool.name}"
        self._decisions: dict[tuple[str, object], bool] = {}

    async def __call__(self, context: object, arguments: object, call_id: str) -> bool:
        recording, name = self._recording, self._name

        async def call() -> bool:
            return bool(await call_program(self.rule, context, arguments, call_id))

        # One call of a patch tool may have several operations.
        operation = arguments if isinstance(arguments, agents.ApplyPatchOperation) else None
        subject = call_id, operation and (operation.type, operation.path, operation.diff, operation.move_to)
        if subject not in self._decisions:
            key = recording.next_key(name, call_id) if operation else recording.key(call_id)
            was_asked = call_id in recording.asked
            has_step = is_recorded(recording.job, name, key) or (self.rule and not was_asked)
            decision = await recording.run.decide(name, call, key) if has_step else was_asked
            self._decisions[subject] = decision
        return self._decisions[subject]


def recorded_policy(recording: Recording, tool: Any) -> Any:
    return Policy(recording, tool) if callable(tool.needs_approval) else tool.needs_approval


def keep_questions(recording: Recording, response: Json, tools: list[Any]) -> None:
    """Makes the calls of the response ask again that have asked in an earlier run. `tools` are the adapter's copies."""
    recording.calls = list(calls_in(recording, response, tools))
    recording.asked = {
        call_id: call
        for call_id, call in recording.calls
        if is_asked(recording.job, call.tool, call.tool_call_id, call.arguments)
    }
    names = {each.tool for each in recording.asked.values()}
    for tool in tools:
        rule = getattr(tool, "needs_approval", None)
        # Only for this response: with a function, the SDK asks about each call whose arguments its validation changes.
        if rule is False and tool.name in names:
            tool.needs_approval = Policy(recording, tool)
        elif isinstance(rule, Policy) and rule.rule is False and tool.name not in names:
            tool.needs_approval = False


def calls_in(recording: Recording, response: Json, tools: list[Any]) -> Iterator[tuple[str, ApprovalRequest]]:
    """With their ids. The call of a shell or a patch does not name its tool, so it is listed for each such tool."""
    natives = [each.name for each in tools if isinstance(each, agents.ShellTool | agents.ApplyPatchTool)]
    items: list[Any] = [each for each in response["output"] if each["type"] in OWN_CALLS]
    parsed: list[Any] = Response.construct(output=items).output if items else []
    for call in (agents.ToolApprovalItem(recording.agent, each) for each in parsed):
        for name in [call.name] if call.name else natives:
            yield call.call_id or "", ApprovalRequest(name, recording.key(call.call_id), arguments_of(call))


async def on_approval(recording: Recording, name: str, callback: Any, *args: Any) -> Any:
    """A callback that was added since must not overrule the person who was asked."""
    call_id = args[-1].data.id if isinstance(args[-1], agents.MCPToolApprovalRequest) else args[-1].call_id
    if recording.has_record(name) or not (call := recording.asked.pop(call_id, None)):
        return await decide(recording, name, callback, *args)
    answer = await ask_approval(
        recording.job, call.tool, call.tool_call_id, call.arguments, recording.options.answerers
    )
    return {"approve": answer.approved} | ({"reason": answer.reason} if answer.reason else {})


def arguments_of(call: agents.ToolApprovalItem) -> object:
    """What the person is asked to approve."""
    raw: Any = call.raw_item
    fields = raw if isinstance(raw, dict) else raw.model_dump(mode="json", exclude_none=True)
    if native := fields.get("action") or fields.get("operations") or fields.get("operation"):
        return native
    with contextlib.suppress(ValueError):
        return json.loads(call.arguments or "", parse_constant=str)
    return call.arguments or {}
