"""The step of a tool call."""

import contextlib
import copy
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

from pydantic_ai import BinaryContent, ToolReturn
from pydantic_ai.durable_exec import DurableOperation, DynamicToolsetCallToolParams, ToolsetCallToolParams
from pydantic_ai.exceptions import SkipToolExecution

from agenthub.frameworks._shared import is_signal, load_value, refuse, warn
from agenthub.frameworks._shared.values import Dumper
from agenthub.frameworks.pydantic_ai._failures import is_hopeless
from agenthub.frameworks.pydantic_ai._run import EXTRAS, Run
from agenthub.frameworks.pydantic_ai._usage import add_usage, stored_usage

# With these results, a tool asks the model for another call.
RETRY_KINDS = "model_retry", "validation_error"


async def tool_step(
    run: Run,
    operation: DurableOperation[Any, Any, Any],
    params: ToolsetCallToolParams | DynamicToolsetCallToolParams,
    execute: Callable[[Any], Awaitable[Any]],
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
        run.lost_usage.discard(call_id)
        try:
            result = await execute(replace(params, ctx=replace(ctx, usage=usage)))
        except Exception:
            if usage.total_tokens != before.total_tokens:
                run.lost_usage.add(call_id)
            raise
        payload: Any = operation.result_codec.dump(result)
        extras = stored_usage(before, usage) | ({} if run.is_legacy else exact_values(result, payload))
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
            warn(run.job, "unrecorded", f"the result of {params.name!r} is restored as JSON, because {error}")
    return result


def values_of(result: Any) -> tuple[Any, list[str]]:
    """The object that holds the program's own values, and their fields."""
    if isinstance(getattr(result, "result", None), ToolReturn):
        return result.result, ["return_value", "metadata"]
    return result, [field for field in ("result", "metadata") if hasattr(result, field)]


def exact_values(result: Any, payload: Any) -> dict[str, object]:
    """Pydantic AI stores a value as JSON, so hooks and the history would get a dictionary in place of an instance."""
    owner, fields = values_of(result)
    as_json, exact = payload if owner is result else payload["result"], {}
    for field in fields:
        with contextlib.suppress(TypeError):
            if (stored := ResultDumper().dump(getattr(owner, field))) != as_json.get(field):
                exact[field] = stored
    return exact


class ResultDumper(Dumper):
    """Refuses files, which are too large to be stored twice, and models with hidden fields, which may be secrets."""

    def enters(self, value: Any, path: str) -> bool:
        fields = getattr(type(value), "__pydantic_fields__", {}).values()
        hides_fields = any(field.exclude for field in fields) or getattr(value, "__pydantic_private__", None)
        return not (hides_fields or isinstance(value, BinaryContent)) and super().enters(value, path)
