"""The step of a model's request."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from pydantic_ai import ModelResponse, RetryFeedbackPart, SystemPromptPart
from pydantic_ai.durable_exec import JSON_CODEC, DurableOperation, ModelRequestParams
from pydantic_ai.exceptions import SkipModelRequest

from agenthub._base.digests import digest
from agenthub.frameworks._shared.calling import setting
from agenthub.frameworks._shared.changes import hold_or_refuse
from agenthub.frameworks._shared.options import ModelUsage
from agenthub.frameworks._shared.steps import was_kept_by_step_replay
from agenthub.frameworks.pydantic_ai._decisions import STOPPED, repeat_stop
from agenthub.frameworks.pydantic_ai._events import Events, dump_events, expanded, streamed_events
from agenthub.frameworks.pydantic_ai._failures import is_hopeless
from agenthub.frameworks.pydantic_ai._finish_reasons import check_finish_reason
from agenthub.frameworks.pydantic_ai._outputs import plain_output_tools
from agenthub.frameworks.pydantic_ai._run import EXTRAS, MODEL_CALL, Run
from agenthub.frameworks.pydantic_ai._side_requests import in_side_request, is_side_request, note_phase
from agenthub.frameworks.pydantic_ai._timeouts import step_with_recorded_timeout
from agenthub.frameworks.pydantic_ai._validation import take_rejections


async def model_step(
    run: Run,
    operation: DurableOperation[Any, Any, Any],
    params: ModelRequestParams,
    execute: Callable[[Any], Awaitable[Any]],
    *,
    is_streamed: bool,
) -> Any:
    if call := run.calls.get(MODEL_CALL):
        if call.was_blocked:
            raise SkipModelRequest(ModelResponse([]))
        call.has_step = True
    if not run.has_record("model"):
        await repeat_stop(run)
    run.has_acted = False
    opening = digest_of_opening(run, params)
    prompts = new_system_prompts(params)
    is_side = is_side_request(params, run.id)

    async def body() -> object:
        events: Events = []
        with setting(streamed_events, events if is_streamed else None), setting(in_side_request, is_side):
            result = await execute(params)
        report_cost(run, result)
        allows_text = params.model_request_parameters.allow_text_output
        check_finish_reason(getattr(result, "response", result), allows_text=allows_text)
        payload: Any = operation.result_codec.dump(result)
        extras: dict[str, object] = {"opening": opening, "system": [part.content for part in prompts]}
        if schemas_of(params):
            extras["demands"] = digest_of_demands(params, payload)
        if params.model_request_parameters.output_tools:
            extras["output_tools"] = plain_output_tools(params.run_context)
        if held := not is_side and run.showing.held:
            extras["held"] = held | {"finish": getattr(result, "response", result).finish_reason}
        if events and isinstance(result, ModelResponse):
            extras["events"] = await dump_events(events, result, params.model_request_parameters)
        return payload | {EXTRAS: extras}

    name, key = run.next_step("model")
    # A replay from a later step may be meant to correct the system prompt.
    may_be_corrected = bool(prompts) and was_kept_by_step_replay(run.job, name, key)
    # If a hook has ended an earlier run before this request, the later calls of that run have handled the error.
    was_stopped = bool(call and call.has_failed_before) or run.has_failed(*run.upcoming_step(STOPPED))
    step = partial(
        run.steps.model,
        name,
        key=key,
        is_permanent=is_hopeless,
        schema=digest(ascii(schemas_of(params)))[:8],
        is_retry=is_retry(params) and not was_stopped,
        note=take_rejections(run),
    )
    try:
        payload = await step_with_recorded_timeout(step, body, params)
    except Exception:
        # Hooks follow, such as `compact_history`.
        note_phase(is_sending=False)
        raise
    extras = payload.pop(EXTRAS, {})
    if "demands" in extras and extras["demands"] == digest_of_demands(params, payload):
        run.steps.accept_schema()
    check_opening(run, opening, extras.get("opening", opening))
    if not may_be_corrected:
        restore_system_prompts(prompts, extras.get("system", []))
    if not is_side:
        run.showing.held = extras.get("held")
    if is_streamed and extras.get("events"):
        payload = {"response": payload, "events": expanded(extras["events"])}
    return operation.result_codec.load(payload)


async def recorded_response(run: Run) -> ModelResponse:
    """The response of the next model step, which must have a record."""
    name, key = run.next_step("model")
    payload = await run.steps.model(name, dict, key)
    payload.pop(EXTRAS, None)
    response: ModelResponse = JSON_CODEC.load(ModelResponse, payload.get("response", payload))
    return response


def report_cost(run: Run, result: Any) -> None:
    # The result of a streamed request may wrap its response.
    response: ModelResponse = getattr(result, "response", result)
    raw = response.usage
    # A background job reports its usage with its last response.
    if response.state == "suspended" and not raw.has_values():
        return
    usage = ModelUsage(raw.input_tokens, raw.output_tokens, raw.cache_read_tokens, raw)
    run.steps.options.report_usage(response.model_name or "", usage)


def is_retry(params: ModelRequestParams) -> bool:
    parts = params.messages[-1].parts
    return any(isinstance(each, RetryFeedbackPart) or getattr(each, "outcome", "") == "retried" for each in parts)


def schemas_of(params: ModelRequestParams) -> object:
    parameters = params.model_request_parameters
    schemas = [tool.parameters_json_schema for tool in parameters.output_tools]
    return schemas or (parameters.output_object and parameters.output_object.json_schema)


def digest_of_demands(params: ModelRequestParams, payload: Any) -> str:
    """Omits what can't decide about this response: descriptions, and optional fields that it does not mention."""
    text = str(payload.get("response", payload)["parts"])

    def demands(schema: Any) -> object:
        if not isinstance(schema, dict):
            return [demands(each) for each in schema] if isinstance(schema, list) else schema
        if isinstance(fields := schema.get("properties"), dict):
            # The response may have a name with other characters in an escaped form.
            names = (
                each for each in fields if each in schema.get("required", ()) or each in text or not each.isascii()
            )
            schema = schema | {"properties": [[name, fields[name]] for name in names]}
        return {key: demands(value) for key, value in schema.items() if key != "description"}

    return digest(ascii(demands(schemas_of(params))))[:8]


def digest_of_opening(run: Run, params: ModelRequestParams) -> str:
    """Identifies the first request of a run, including what is still unknown when the run gets its number."""
    if params.run_context.run_step != 1:
        return ""
    request, parameters = params.messages[-1], params.model_request_parameters
    texts = [text for part in request.parts if isinstance(text := getattr(part, "content", None), str)]
    instructions = [part.content for part in parameters.instruction_parts or ()]
    tools = [tool.name for tool in parameters.function_tools]
    outputs = [tool.parameters_json_schema for tool in parameters.output_tools]
    return digest(ascii((run.agent, texts, instructions, tools, outputs)))[:12]


def check_opening(run: Run, own: str, recorded: str) -> None:
    """Instructions may change between the runs of a handler. But they must not be those of another run."""
    if not own or run.steps.suffix.startswith("@"):
        return
    run.peers.openings.add(own)
    if recorded != own:
        run.peers.foreign_openings.add(recorded)
    if run.peers.openings & run.peers.foreign_openings:
        advice = "give each agent a `name`, or start each run inside `with agenthub.frameworks.run_key(...)`"
        raise hold_or_refuse(run.job, "runs with equal prompts have started in another order than before", advice)


def new_system_prompts(params: ModelRequestParams) -> list[SystemPromptPart]:
    messages = params.run_context.messages
    return [part for part in messages[0].parts if isinstance(part, SystemPromptPart)] if len(messages) == 1 else []


def restore_system_prompts(parts: list[SystemPromptPart], recorded: list[str]) -> None:
    """Unlike instructions, a system prompt is computed once, and is then sent with every request."""
    if len(parts) == len(recorded):
        for part, content in zip(parts, recorded, strict=True):
            part.content = content
