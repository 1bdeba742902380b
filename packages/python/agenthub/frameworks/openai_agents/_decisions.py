"""Records guardrails and other callbacks that decide what the agent does."""

import copy
from collections.abc import Callable
from functools import partial
from typing import Any

import agents
from agents import RunContextWrapper

from agenthub._workers.job import Job
from agenthub.frameworks._keys import bounded_key
from agenthub.frameworks._shared.changes import LOAD_CLASS, hold_or_refuse, report_change
from agenthub.frameworks._shared.identity import snapshot_types
from agenthub.frameworks._shared.refusals import is_signal, refuse, run_of
from agenthub.frameworks._shared.repeats import call_again, report_lost_change
from agenthub.frameworks._shared.steps import next_step_id
from agenthub.frameworks._shared.values import dump_value, load_value
from agenthub.frameworks.openai_agents._changes import hashes_of
from agenthub.frameworks.openai_agents._errors import call_hook, is_final_in_hook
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
    if recording.run.began_in_version_1:
        return await call_hook(function, *args)
    name, live = bounded_key(name), []
    context = args[0] if isinstance(args[0], RunContextWrapper) else RunContextWrapper(None)

    watched, deps = (None, None) if recording.has_state else (callback or function, recording.deps)
    hashes = partial(hashes_of, watched, recording.agent, deps)
    kind, other_kind = snapshot_types(recording.job)
    has_repeated = False

    def any_hashes() -> set[tuple[str, str]]:
        return hashes(kind).items() | hashes(other_kind).items()

    async def invoke() -> tuple[Any, dict[str, Any]]:
        with counting_usage(own := copy.copy(context)) as usage:
            return await call_program(function, *(own if each is context else each for each in args)), usage

    async def repeat() -> None:
        nonlocal has_repeated
        has_repeated = True
        await invoke()

    async def call() -> dict[str, Any]:
        before = hashes(kind)
        value, stored = await invoke()
        live.append(value)
        if changes := dict(sorted(before.items() - hashes(kind).items())):
            stored |= {"changes": changes, "has_calls": run_of(recording.job).scope().has_calls}
        return stored | dumped(recording, name, live[-1])

    try:
        step_id = next_step_id(recording.job, name, key := recording.next_key(name, call_id))
        stored = await recording.run.decide(
            name, call, key, is_permanent=is_final_in_hook, hook=None if recording.has_state else repeat
        )
    except Exception as error:
        if is_signal(error):
            recording.signal = error
        raise
    add_usage(context, stored)
    if live:
        return live[-1]
    if "changes" in stored and not has_repeated and (lost := dict(stored["changes"].items() & any_hashes())):
        # Another call would repeat the changes of declared state.
        if not recording.has_state:
            await call_again(recording.job, step_id, name, repeat)
        is_lost = recording.has_state or (stored["has_calls"] and lost.items() <= any_hashes())
        if is_lost and recording.options.state is not False:
            await report_lost_change(recording.job, name, min(lost))
    if "lacks_info" in stored:
        await report_change(recording.job, f"the record of {name!r} lacks its `output_info`", "return plain data in it")
    return loaded(recording.job, name, stored["value"])


def loaded(job: Job, name: str, stored: object) -> Any:
    try:
        return load_value(stored)
    except LookupError as error:
        raise hold_or_refuse(job, f"the result of {name!r} can't be restored, as {error}", LOAD_CLASS) from None


def dumped(recording: Recording, name: str, value: Any) -> dict[str, Any]:
    try:
        return {"value": dump_value(value)}
    except TypeError as error:
        raise refuse(recording.job, f"the result of {name!r} can't be stored ({error}): return plain data") from None


def recorded_condition(recording: Recording, name: str, condition: Any) -> Any:
    """For an option that is a boolean or a function."""

    async def check(*args: object) -> bool:
        return bool(await call_program(condition, *args))

    async def recorded(*args: object) -> Any:
        # A condition that was added after the model's response has nothing to record.
        if not recording.has_record(bounded_key(name)) and recording.has_continued_before():
            recording.next_key(bounded_key(name))
            return await check(*args)
        return await decide(recording, name, check, *args, callback=condition)

    return recorded if callable(condition) else condition


def recorded_guardrails(recording: Recording, guardrails: list[Any] | None) -> list[Any]:
    return [recorded_guardrail(recording, each) for each in guardrails or ()]


def recorded_guardrail(recording: Recording, guardrail: Any) -> Proxy:
    step = partial(decide, recording, f"guardrail:{guardrail.get_name()}", callback=guardrail.guardrail_function)

    async def run_guardrail(context: object, agent: object, checked: dict[str, object]) -> Any:
        return (await guardrail.run(context=context, agent=agent, **checked)).output

    async def check_input(agent: Any, input: object, context: object) -> agents.InputGuardrailResult:
        output = await step(run_guardrail, context, agent, {"input": input})
        if not output.tripwire_triggered:
            await recording.output.note_passed_guardrail()
        return agents.InputGuardrailResult(guardrail=guardrail, output=output)

    async def check_output(context: object, agent: Any, agent_output: object) -> agents.OutputGuardrailResult:
        output = await step(run_guardrail, context, agent, {"agent_output": agent_output})
        return agents.OutputGuardrailResult(guardrail=guardrail, agent=agent, agent_output=agent_output, output=output)

    async def check_tool(data: agents.ToolInputGuardrailData) -> Any:
        output = await step(guardrail.run, data, call_id=data.context.tool_call_id)
        if output.behavior["type"] == "reject_content":
            recording.output.failed.add(data.context.tool_call_id)
        return output

    if isinstance(guardrail, agents.InputGuardrail):
        return Proxy(guardrail, run=check_input)
    return Proxy(guardrail, run=check_output if isinstance(guardrail, agents.OutputGuardrail) else check_tool)
