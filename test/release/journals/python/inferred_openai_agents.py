"""inferred_openai_agents.py before|after: the handlers of inferred.py with the OpenAI Agents SDK."""

from agents import Agent, GuardrailFunctionOutput, RunContextWrapper, function_tool, input_guardrail
from agents.testing import ModelStep, ScriptedModel, assistant_message, function_call
from inferred import CALLS, Case, check, serve

from agenthub.frameworks.openai_agents import Runner


@function_tool
async def note(ctx: RunContextWrapper[Case]) -> str:
    return ctx.context.note()


async def run(prompt, case, refuses):
    @input_guardrail(run_in_parallel=False)
    def guard(ctx, agent, input):
        check(refuses)
        return GuardrailFunctionOutput(None, False)

    items = [*(function_call("note", {}, call_id=f"call {turn}") for turn in range(CALLS)), assistant_message("Done.")]
    model = ScriptedModel([ModelStep(output=[each]) for each in items])
    agent = Agent("clerk", model=model, tools=[note], input_guardrails=[guard])
    await Runner.run(agent, prompt, context=case, state=["notes"])


serve(run)
