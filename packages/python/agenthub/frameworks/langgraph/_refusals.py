"""Keeps the refusals of a HumanInTheLoopMiddleware, which reads its answer only if it still has its rule."""

from typing import Any

# The name and the arguments of each call, with the reason.
Refusals = list[tuple[str, Any, str]]


def with_answer(refusals: Refusals, question: object, answer: object) -> Refusals:
    """The question has no ids, so the approval of an equal call cancels a refusal."""
    match question, answer:
        case {"action_requests": [*actions], "review_configs": _}, {"decisions": [*decisions]}:
            pairs = [(action, each) for action, each in zip(actions, decisions) if isinstance(each, dict)]
        case _:
            return refusals
    approved, refused = [], list(refusals)
    for action, decision in pairs:
        call = decision.get("edited_action") or action
        if decision.get("type") == "reject":
            refused.append((call["name"], call["args"], decision.get("message") or ""))
        else:
            approved.append((call.get("name"), call.get("args")))
    return [each for each in refused if each[:2] not in approved]
