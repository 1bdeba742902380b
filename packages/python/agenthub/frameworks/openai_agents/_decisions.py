"""Records guardrails and other callbacks that decide what the agent does."""

import copy
import dataclasses
from collections.abc import Callable
from functools import partial
from typing import Any

import agents
from agents import RunContextWrapper

from agenthub._workers.job import Job
from agenthub.frameworks._keys import bounded_key
from agenthub.frameworks._shared import dump_value, is_signal, load_value, refuse, warn
from agenthub.frameworks._shared.refusals import run_of
from agenthub.frameworks.openai_agents._changes import hashes_of
from agenthub.frameworks.openai_agents._proxies import Proxy, call_program
from agenthub.frameworks.openai_agents._recording import Recording
from agenthub.frameworks.openai_agents._usage import add_usage, counting_usage


async def decide(
    recording: Recording,
    name: str,
    function: Callable[..., Any],
    *args: Any,
    call_id: str = "",
    callback: object = None,
) -> Any:
    """Calls the function in a step, and returns its value with the exact type.

    `callback` is the program's own function, if `function` wraps it. If a later run lacks what the callback has changed
    in memory, that run calls the function again, and keeps the recorded value.
    """
    if recording.run.is_legacy:
        return await call_program(function, *args)
    name, live = bounded_key(name), []
    context = args[0] if isinstance(args[0], RunContextWrapper) else RunContextWrapper(None)

    hashes = partial(hashes_of, callback or function, recording.agent, None if recording.has_state else recording.deps)

    async def call() -> dict[str, Any]:
        before = hashes()
        with counting_usage(own := copy.copy(context)) as stored:
            live.append(await call_program(function, *(own if each is context else each for each in args)))
        if changes := dict(sorted(before.items() - hashes().items())):
            stored |= {"changes": changes, "has_calls": run_of(recording.job).scope().has_calls}
        return stored | dumped(recording, name, live[-1])

    try:
        stored = await recording.run.decide(name, call, recording.next_key(name, call_id))
    except Exception as error:
        if is_signal(error):
            recording.signal = error
        raise
    add_usage(context, stored)
    if live:
        return live[-1]
    if "changes" in stored and (lost := dict(stored["changes"].items() & hashes().items())):
        # Another call would repeat the inner steps, and the changes of declared state.
        if stored["has_calls"] or recording.has_state:
            advice = "keep that data in the context, and declare it with `state`"
            warn(recording.job, "unrecorded", f"this run lacks what {name!r} has changed in {min(lost)}: {advice}")
        else:
            await call()
    if "lacks_info" in stored:
        warn(recording.job, "unrecorded", f"the `output_info` of {name!r} could not be stored: return plain data in it")
    return loaded(recording.job, name, stored["value"])


def loaded(job: Job, name: str, stored: object) -> Any:
    try:
        return load_value(stored)
    except LookupError as error:
        advice = "define or import its class at the top of a module"
        raise refuse(job, f"the result of {name!r} can't be restored ({error}): {advice}") from None


def dumped(recording: Recording, name: str, value: Any) -> dict[str, Any]:
    try:
        return {"value": dump_value(value)}
    except TypeError as error:
        if hasattr(value, "output_info"):
            return {"value": dump_value(dataclasses.replace(value, output_info=None)), "lacks_info": True}
        raise refuse(recording.job, f"the result of {name!r} can't be stored ({error}): return plain data") from None


def recorded_condition(recording: Recording, name: str, condition: Any) -> Any:
    """For an option that is a boolean or a function."""

    async def check(*args: object) -> bool:
        return bool(await call_program(condition, *args))

    return (
        (lambda *args: decide(recording, name, check, *args, callback=condition)) if callable(condition) else condition
    )


def recorded_guardrails(recording: Recording, guardrails: list[Any] | None) -> list[Any]:
    return [recorded_guardrail(recording, each) for each in guardrails or ()]


def recorded_guardrail(recording: Recording, guardrail: Any) -> Proxy:
    step = partial(decide, recording, f"guardrail:{guardrail.get_name()}", callback=guardrail.guardrail_function)

    async def verdict(context: object, agent: object, checked: dict[str, object]) -> Any:
        return (await guardrail.run(context=context, agent=agent, **checked)).output

    async def check_input(agent: Any, input: object, context: object) -> agents.InputGuardrailResult:
        output = await step(verdict, context, agent, {"input": input})
        if not output.tripwire_triggered:
            await recording.output.note_passed_guardrail()
        return agents.InputGuardrailResult(guardrail=guardrail, output=output)

    async def check_output(context: object, agent: Any, agent_output: object) -> agents.OutputGuardrailResult:
        output = await step(verdict, context, agent, {"agent_output": agent_output})
        return agents.OutputGuardrailResult(guardrail=guardrail, agent=agent, agent_output=agent_output, output=output)

    async def check_tool(data: agents.ToolInputGuardrailData) -> Any:
        output = await step(guardrail.run, data, call_id=data.context.tool_call_id)
        if output.behavior["type"] == "reject_content":
            recording.output.failed.add(data.context.tool_call_id)
        return output

    if isinstance(guardrail, agents.InputGuardrail):
        return Proxy(guardrail, run=check_input)
    return Proxy(guardrail, run=check_output if isinstance(guardrail, agents.OutputGuardrail) else check_tool)
