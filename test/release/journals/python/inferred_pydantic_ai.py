"""inferred_pydantic_ai.py before|after: the handlers of inferred.py with Pydantic AI."""

from inferred import CALLS, Case, check, serve
from pydantic_ai import Agent, ModelResponse, RunContext, TextPart, ToolCallPart
from pydantic_ai.capabilities import Hooks
from pydantic_ai.models.function import FunctionModel

from agenthub.frameworks.pydantic_ai import AgentHubDurability


def respond(messages, info):
    turn = len(messages) // 2
    return ModelResponse([ToolCallPart("note", {}, f"call {turn}") if turn < CALLS else TextPart("Done.")])


async def note(ctx: RunContext[Case]) -> str:
    return ctx.deps.note()


async def run(prompt, case, refuses):
    async def guard(ctx, request):
        check(refuses)
        return request

    capabilities = [Hooks(before_model_request=guard), AgentHubDurability(state=["notes"])]
    await Agent(FunctionModel(respond), tools=[note], capabilities=capabilities).run(prompt, deps=case)


serve(run)
