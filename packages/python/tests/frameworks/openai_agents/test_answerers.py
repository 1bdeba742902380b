import pytest
from agents import Agent, function_tool
from approvers import by_amount, expect_restricted, refund
from scripts import call, model_of

from agenthub.frameworks.openai_agents import Runner


@pytest.mark.parametrize("is_in_tool", [False, True])
def test_the_answerers_restrict_the_approval(harness, is_in_tool):
    agent = Agent(
        "clerk", model=model_of(call("refund", euros=40), "Done."), tools=[function_tool(refund, needs_approval=True)]
    )
    if is_in_tool:
        agent = Agent(
            "desk", model=model_of(call("clerk", input="Pay."), "Done."), tools=[agent.as_tool("clerk", "Pays.")]
        )
    expect_restricted(harness, lambda: Runner.run(agent, "Hello", answerers=by_amount))


def test_none_does_not_lift_the_answerers_of_the_outer_agent(harness):
    tools = [function_tool(refund, needs_approval=True)]
    clerk = Agent("clerk", model=model_of(call("refund", euros=40), "Done."), tools=tools)

    async def delegate() -> str:
        return (await Runner.run(clerk, "Pay.", answerers=None)).final_output

    desk = Agent("desk", model=model_of(call("delegate"), "Done."), tools=[function_tool(delegate)])
    expect_restricted(harness, lambda: Runner.run(desk, "Hello", answerers=by_amount))
