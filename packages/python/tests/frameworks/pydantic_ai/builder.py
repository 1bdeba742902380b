"""Builds the agents of a generated case."""

from decimal import Decimal

from generated.model import OUTPUT_TOOL
from generated.program import TIMEOUT_S, Receipt
from programs import agent_of, model_of
from pydantic_ai import NativeOutput, Tool, ToolOutput, UsageLimits
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel

OUTPUTS = {"tool": ToolOutput(Receipt, name=OUTPUT_TOOL), "native": NativeOutput(Receipt)}
# With what one response uses.
USAGE_LIMITS = {
    "cost_limit": Decimal("0.000075"),
    "request_limit": 1,
    "tool_calls_limit": 1,
    "input_tokens_limit": 10,
    "output_tokens_limit": 5,
    "total_tokens_limit": 15,
    "per_request_input_tokens_limit": 5,
}
AGENT_LIMITS = "max_concurrency", "max_tool_concurrency"
LIMITS = "retries", *AGENT_LIMITS, *USAGE_LIMITS
VARIANTS = "early", "exhaustive"
# With what can exceed each.
TIMEOUTS = {
    "run": ["model", "tool"],
    "request_timeout": ["model"],
    "first_event_timeout": ["model"],
    "timeout": ["model"],
    "tool": ["tool"],
}


def is_supported(case):
    # Pydantic AI refuses equal ids in one response, except in some responses with approvals. The manual has that limit.
    if case.ids == "equal" and case.approvals and any(isinstance(turn, list) and turn[1:] for turn in case.turns):
        return False
    # Only a stream has a first event.
    return case.timeout != "first_event_timeout" or case.streams


def build(world, name, functions, **options):
    case = world.case
    api = OpenAIChatModel if case.api == "chat" else OpenAIResponsesModel
    # Only a known model has a price.
    model = model_of(world, "gpt-4o" if name == "main" and case.limit == "cost_limit" else name, api)
    if name == "main" and case.fallback == "framework":
        model = FallbackModel(model, model_of(world, "spare", api))
    timeout = TIMEOUT_S if case.timeout == "tool" else None
    tools = [
        Tool(each, requires_approval=case.approvals and each.__name__ == "pay", timeout=timeout) for each in functions
    ]
    return agent_of(world, model=model, name=name, tools=tools, **options)


async def ignore(ctx, events):
    async for _ in events:
        pass


def streaming(case, *, is_asked=False, has_fallback=False):
    """The options of a run. The adapter turns a request into a stream, unless it goes to a `FallbackModel`.

    Only in a stream of the Responses API does Pydantic AI replace a missing id. Otherwise it sends the call and its result
    with different random ids, which is no behaviour to compare with.
    """
    needs_stream = (case.api, case.ids) == ("responses", "missing") and not has_fallback
    return {"event_stream_handler": ignore} if is_asked or needs_stream else {}


async def run_main(world, functions):
    case, options = world.case, {}
    if case.limit == "retries":
        options["retries"] = case.allowance - 1
    elif case.limit in USAGE_LIMITS:
        options["usage_limits"] = UsageLimits(**{case.limit: case.allowance * USAGE_LIMITS[case.limit]})
    if case.timeout == "run":
        options["timeout"] = TIMEOUT_S
    elif case.timeout not in ("", "tool"):
        options["model_settings"] = {case.timeout: TIMEOUT_S}
    options |= streaming(case, is_asked=case.streams, has_fallback=case.fallback == "framework")
    settings = {case.limit: case.allowance} if case.limit in AGENT_LIMITS else {}
    settings |= {"end_strategy": case.variant} if case.variant else {}
    agent = build(world, "main", functions, output_type=OUTPUTS.get(case.output, str), **settings)
    return (await agent.run("Pay.", **options)).output


async def run_second(world, functions):
    return (await build(world, "second", functions).run("Help.", **streaming(world.case))).output
