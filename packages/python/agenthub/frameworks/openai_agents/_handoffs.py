"""Records the callbacks of a handoff."""

import copy
from collections.abc import Callable
from functools import partial
from typing import Any

from agents import Agent, Handoff, ModelBehaviorError, RunContextWrapper

from agenthub._tasks.step_errors import StepError
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks.openai_agents._decisions import decide, recorded_condition
from agenthub.frameworks.openai_agents._internals import require_recordable, target_of
from agenthub.frameworks.openai_agents._proxies import call_program
from agenthub.frameworks.openai_agents._recording import Recording


def recorded_handoff(recording: Recording, handoff: Handoff[Any, Any], wrap: Callable[[Agent[Any]], Any]) -> object:
    async def invoke(context: RunContextWrapper[Any], arguments: str) -> Any:
        return wrap(await hand_off(recording, handoff, context, arguments))

    recorded = copy.copy(handoff)
    recorded.on_invoke_handoff = invoke
    recorded.is_enabled = recorded_condition(recording, f"is-enabled:{handoff.tool_name}", handoff.is_enabled)
    if handoff.input_filter:
        recorded.input_filter = partial(call_program, handoff.input_filter)
    return recorded


async def hand_off(
    recording: Recording, handoff: Handoff[Any, Any], context: RunContextWrapper[Any], arguments: str
) -> Any:
    # No step can store an agent. So a function that chooses the agent runs in each run, and must repeat its choice.
    if declared := target_of(handoff):
        require_recordable(recording.job, declared)
    chosen = None if declared else await handoff.on_invoke_handoff(context, arguments)

    async def invoke(context: RunContextWrapper[Any]) -> dict[str, Any]:
        nonlocal chosen
        try:
            chosen = chosen or await handoff.on_invoke_handoff(context, arguments)
        except ModelBehaviorError as error:
            if isinstance(error, StepError):
                raise
            # Only another response can correct the arguments, and no retry of this step.
            return {"invalid": error.message}
        return {} if chosen is declared else {"agent": chosen.name}

    stored = await decide(
        recording, f"handoff:{handoff.tool_name}", invoke, context, callback=handoff.on_invoke_handoff
    )
    if "invalid" in stored:
        raise ModelBehaviorError(stored["invalid"])
    if "agent" not in stored:
        return chosen or declared
    chosen = chosen or await handoff.on_invoke_handoff(context, arguments)
    if chosen.name != stored["agent"]:
        choices = f"{stored['agent']!r} in an earlier run, and now {chosen.name!r}"
        raise refuse(
            recording.job, f"the handoff {handoff.tool_name!r} has chosen {choices}: make the choice in a step"
        )
    return chosen
