"""The stored forms of a function tool's output."""

import contextlib
import typing
from functools import partial
from typing import Any

from agents import FunctionTool, ItemHelpers
from pydantic import PydanticUserError, TypeAdapter

from agenthub._payloads.tables import restore_rows
from agenthub._workers.job import Job
from agenthub.frameworks._shared.changes import LOAD_CLASS, stop_at_change
from agenthub.frameworks._shared.values import dump_value, load_value
from agenthub.frameworks.openai_agents._decisions import loaded

JSON: TypeAdapter[Any] = TypeAdapter(Any)


def exact_form(tool_call: Any, output: object) -> dict[str, Any] | None:
    """Keeps the type, and runs no validator. None if the model would get another text, or if there is no such form."""
    with contextlib.suppress(LookupError, TypeError):
        value = dump_value(output)
        if (text := str(load_value(value))) == str(output):
            if type(value) is type(output) and str(value) == text:
                return {"output": value}
            is_text = ItemHelpers.tool_call_output_item(tool_call, output)["output"] == text
            return {"value": value, "output": text} if is_text else {"value": value}
    return None


def model_form(tool: FunctionTool, tool_call: Any, output: object) -> dict[str, Any]:
    """The first form that gives the model the same input: the annotated type, JSON, or text."""
    if not isinstance(output, str) and tool_call:
        item_of = partial(ItemHelpers.tool_call_output_item, tool_call)
        for is_typed in True, False:
            with contextlib.suppress(AttributeError, KeyError, NameError, PydanticUserError, TypeError, ValueError):
                adapter = adapter_of(tool) if is_typed else JSON
                text = adapter.dump_json(output, by_alias=True, warnings="error").decode()
                if (
                    item_of(restored := restore_rows(adapter.validate_json(text))) == item_of(output)
                    or tool.output_json_schema
                ):
                    return {"typed": text} if is_typed else {"output": restored}
    return {"output": output if isinstance(output, str) else str(output)}


def output_of(job: Job, tool: FunctionTool, stored: dict[str, Any]) -> Any:
    if "value" in stored:
        if "output" not in stored:
            return loaded(job, tool.name, stored["value"])
        try:
            return load_value(stored["value"])
        except LookupError as error:
            stop_at_change(job, f"the output of the tool {tool.name!r} is restored as text, as {error}", LOAD_CLASS)
    return restore_rows(adapter_of(tool).validate_json(stored["typed"])) if "typed" in stored else stored["output"]


def adapter_of(tool: FunctionTool) -> TypeAdapter[Any]:
    return TypeAdapter(typing.get_type_hints(tool.__wrapped__, include_extras=True)["return"])
