"""Shows the calls of the last step so that a page with `sendAutomaticallyWhen` sends its decisions and results. Pure."""

from collections.abc import Container, Hashable
from typing import Literal

from agenthub.chat._json import get, key_of
from agenthub.chat._parts.message import Part, has_outcome, is_tool, last_step_of

State = Literal["running", "approval", "succeeded", "stopped", "failed"]


def visible_parts(parts: list[Part], browser_calls: Container[Hashable], state: State) -> list[Part]:
    """The parts for a page. `state` is `approval` if the response ends at an open approval."""

    def is_for_browser(part: Part) -> bool:
        return part.get("state") == "input-available" and key_of(get(part, "toolCallId")) in browser_calls

    last_step = last_step_of(parts)
    awaits_browser = state not in ("stopped", "failed") and any(map(is_for_browser, parts[last_step:]))

    def shown(part: Part) -> Part | None:
        if not is_tool(part):
            return part
        # `useChat` sends results beside a denial only while that denial is a decision.
        if awaits_browser and part.get("state") == "output-denied":
            return part | {"state": "approval-responded"}
        if has_outcome(part):
            return part
        # It sends a decision only if no other call is open, but those calls wait for the decision.
        if state == "approval":
            return part if part.get("state", "").startswith("approval-") else None
        # The browser gets its calls once no later attempt or approval can repeat them.
        return part | {"state": "input-streaming"} if is_for_browser(part) and state != "succeeded" else part

    return [*parts[:last_step], *filter(None, map(shown, parts[last_step:]))]
