"""The step of a tool call."""

import contextlib
import copy
from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from typing import Any

from pydantic_ai import BinaryContent, ToolReturn
from pydantic_ai.durable_exec import DurableOperation, DynamicToolsetCallToolParams, ToolsetCallToolParams
from pydantic_ai.exceptions import SkipToolExecution
from pydantic_ai.toolsets.function import FunctionToolsetTool

from agenthub._payloads.expired_rows import load_tool_rows
from agenthub.frameworks._shared.calling import finishing_thread
from agenthub.frameworks._shared.changes import LOAD_CLASS, report_change
from agenthub.frameworks._shared.refusals import is_signal, refuse
from agenthub.frameworks._shared.values import dump_value, load_value
from agenthub.frameworks.pydantic_ai._failures import is_hopeless
from agenthub.frameworks.pydantic_ai._run import EXTRAS, Run
from agenthub.frameworks.pydantic_ai._usage import add_usage, stored_usage

# With these results, a tool asks the model for another call.
RETRY_KINDS = "model_retry", "validation_error"


async def tool_step(
    run: Run,
    operation: DurableOperation[Any, Any, Any],
    params: ToolsetCallToolParams | DynamicToolsetCallToolParams,
    execute: Callable[[Any], Coroutine[Any, Any, Any]],
) -> Any:
    ctx, call_id = params.ctx, params.ctx.tool_call_id or ""
    if call := run.calls.get(call_id):
        if call.was_blocked:
            raise SkipToolExecution(None)
        call.has_step = True
    was_skipped = call is not None and run.has_record("model")

    async def body() -> object:
        if was_skipped:
            advice = "put what decides about the call into a step"
            raise refuse(run.job, f"an earlier run has continued without calling the tool {params.name!r}: {advice}")
        # A copy, because the tools beside this one change the usage too.
        before, usage = copy.copy(ctx.usage), copy.copy(ctx.usage)
        start = partial(execute, replace(params, ctx=replace(ctx, usage=usage)))
        result = await (finishing_thread(start) if waits_for_thread(params) else start())
        load_tool_rows(result)
        payload: Any = operation.result_codec.dump(result)
        # A cancellation may keep the result from the agent.
        run.has_acted |= payload["kind"] not in RETRY_KINDS
        extras = stored_usage(before, usage) | exact_values(result)
        return payload | {EXTRAS: extras} if extras else payload

    try:
        payload = await run.steps.tool(
            f"tool:{params.name}", body, run.next_call_key(call_id), is_permanent=is_hopeless
        )
    except Exception as error:
        if call and is_signal(error):
            call.signal = error
        raise
    extras = payload.pop(EXTRAS, {})
    add_usage(ctx.usage, extras)
    run.has_acted |= payload["kind"] not in RETRY_KINDS
    result = operation.result_codec.load(payload)
    owner, fields = values_of(result)
    for field in extras.keys() & fields:
        try:
            setattr(owner, field, load_value(extras[field]))
        except LookupError as error:
            await report_change(run.job, f"the result of {params.name!r} is restored as JSON, as {error}", LOAD_CLASS)
    return result


def waits_for_thread(params: object) -> bool:
    """Pydantic AI abandons the thread of a tool that has a timeout."""
    tool = getattr(params, "tool", None)
    return isinstance(tool, FunctionToolsetTool) and not tool.is_async and tool.tool_def.timeout is None


def values_of(result: Any) -> tuple[Any, list[str]]:
    """The object that holds the program's own values, and their fields."""
    if isinstance(getattr(result, "result", None), ToolReturn):
        return result.result, ["return_value", "metadata"]
    return result, [field for field in ("result", "metadata") if hasattr(result, field)]


def exact_values(result: Any) -> dict[str, object]:
    """Pydantic AI stores a value as JSON, so hooks and the history would get a dictionary in place of an instance.

    They do get that JSON, in every run, for a value with a client, a secret or an excluded field.
    """
    owner, fields = values_of(result)
    exact: dict[str, object] = {}
    for field in fields:
        with contextlib.suppress(TypeError):
            if not is_plain(value := getattr(owner, field)):
                exact[field] = dump_value(value)
    return exact


def is_plain(value: Any) -> bool:
    """Whether Pydantic AI restores the value itself. A file is too large to be stored twice."""
    if type(value) is dict:
        return all(type(key) is str and is_plain(each) for key, each in value.items())
    if type(value) is list:
        return all(map(is_plain, value))
    return value is None or type(value) in (bool, float, int, str) or isinstance(value, BinaryContent)
