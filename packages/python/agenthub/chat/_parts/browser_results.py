"""Takes the results of the browser's tools from a page's copy of an answer. Pure."""

from agenthub.chat._decision import decision_of, fields_of
from agenthub.chat._json import get, is_equal, stringify
from agenthub.chat._parts.message import Part, UiMessage, has_outcome, is_tool, last_step_of
from agenthub.chat._parts.tool_parts import is_same_call
from agenthub.chat._request import Refusal, is_of_model


def with_browser_results(stored: UiMessage, shown: UiMessage) -> UiMessage | None:
    """The stored answer with the page's results for its open calls; None if the page asks for no further step.

    Everything else in the page's copy is ignored. Raises Refusal if the page has only some of the results.
    """
    parts, copies = stored["parts"], shown["parts"][last_step_of(shown["parts"]) :]
    answers = {
        index: answered(parts[index], next((one for one in copies if is_same_call(one, parts[index])), None))
        for index in range(last_step_of(parts), len(parts))
        if is_own_call(parts[index])
    }
    if not answers or steps_of(shown) != steps_of(stored):
        return None
    unanswered = next((parts[index] for index, answer in answers.items() if answer is None), None)
    if unanswered is None:
        return stored | {"parts": [answers.get(index, part) for index, part in enumerate(parts)]}
    if not has_outcome(unanswered) and any(answer and not has_outcome(parts[at]) for at, answer in answers.items()):
        raise Refusal(400, f"The tool call {stringify(unanswered.get('toolCallId')).decode()} has no result.")
    return None


def is_own_call(part: Part) -> bool:
    is_of_provider = part.get("providerExecuted") is True and part.get("state") != "approval-requested"
    return is_tool(part) and is_of_model(part) and not is_of_provider


def steps_of(message: UiMessage) -> int:
    return sum(part["type"] == "step-start" for part in message["parts"])


def answered(call: Part, copy: Part | None) -> Part | None:
    """None if the page lacks the call's outcome."""
    if copy is None:
        return None
    if has_outcome(call):
        is_denial = call["state"] == "output-denied" and copy.get("state") == "approval-responded"
        return call if has_outcome(copy) or is_denial else None
    decided = with_decision(call, copy) if call.get("state") == "approval-requested" else call
    if decided is None or get(decided.get("approval"), "approved") is False:
        return decided
    match copy:
        case {"state": "output-available"}:
            return decided | {"state": "output-available", "output": copy.get("output")}
        case {"state": "output-error", "errorText": str(error_text)}:
            return decided | {"state": "output-error", "errorText": error_text}
    return None if decided is call else decided


def with_decision(call: Part, copy: Part) -> Part | None:
    approval = copy.get("approval")
    approved = get(approval, "approved")
    if not is_equal(get(approval, "id"), get(call["approval"], "id")) or not isinstance(approved, bool):
        return None
    decision = fields_of(decision_of(approved, get(approval, "reason")))
    return call | {"state": "approval-responded", "approval": call["approval"] | decision}
