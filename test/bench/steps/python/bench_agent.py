"""The Pydantic AI agent that both systems run. It makes five model calls and five tool calls, which answer at once."""

import json

from meter import RESULT, Meter, Options, keep_running
from pydantic_ai import Agent, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import DeltaToolCall, FunctionModel

# The number of tool calls in each response. The last response is the answer.
TOOL_CALLS = 2, 1, 1, 1, 0
ANSWER = "The order is on its way."
ARGUMENTS = json.dumps({"order_id": "A-17"})


def call_ids(messages):
    turn = len(messages) // 2
    return [f"call_{turn}_{index}" for index in range(TOOL_CALLS[turn])]


async def respond(messages, info):
    return ModelResponse([ToolCallPart("look_up", ARGUMENTS, id) for id in call_ids(messages)] or [TextPart(ANSWER)])


async def stream(messages, info):
    calls = [DeltaToolCall("look_up", ARGUMENTS, tool_call_id=id) for id in call_ids(messages)]
    yield dict(enumerate(calls)) or ANSWER


async def look_up(order_id: str):
    return RESULT


def create_run(*capabilities, tool=look_up):
    """Returns a function that runs the agent once."""
    model = FunctionModel(respond, stream_function=stream)
    agent = Agent(model, name="bench", tools=[tool], capabilities=list(capabilities))

    async def run():
        result = await agent.run("Where is my order?")
        assert (result.usage.requests, result.usage.tool_calls) == (len(TOOL_CALLS), sum(TOOL_CALLS))
        return result.output

    return run


async def measure(options: Options, run):
    """Keeps `tasks` runs going, and times each one."""

    async def timed_run():
        for _ in meter.timed(1):
            await run()

    meter = Meter(options)
    await keep_running(options, meter, timed_run)
    return meter.figures()
