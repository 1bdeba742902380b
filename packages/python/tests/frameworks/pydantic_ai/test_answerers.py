import pytest
from approvers import by_amount, expect_restricted, refund, run_with
from pydantic_ai import Agent, Tool
from scripted import Script, call

from agenthub.frameworks.pydantic_ai import AgentHubDurability


def agent_of(tool, answerers, **arguments):
    model = Script([call(tool.name, "1", **arguments)], ["Done."])
    agent = Agent(model, name=tool.name, tools=[tool], capabilities=[AgentHubDurability(answerers=answerers)])
    return lambda: agent.run("Hello")


def refunding(answerers):
    return agent_of(Tool(refund, requires_approval=True), answerers, euros=40)


def test_a_list_restricts_the_approval(harness):
    expect_restricted(harness, refunding(["group:refund-40"]))


def test_an_agent_in_a_tool_inherits_the_answerers(harness):
    inner = refunding(None)

    async def delegate() -> str:
        return (await inner()).output

    expect_restricted(harness, agent_of(Tool(delegate), by_amount))


def test_a_function_without_a_result_fails_the_task(harness):
    assert "answerers must be a list" in run_with(harness, refunding(lambda call: None)).result.error


@pytest.mark.parametrize("answerers", [[], "group:clerks", ["clerks"]])
def test_malformed_answerers_are_refused_at_once(answerers):
    with pytest.raises(ValueError, match="answerers must"):
        AgentHubDurability(answerers=answerers)


@pytest.mark.parametrize("arguments", [{"euros": "900"}, {}])
def test_a_function_gets_the_validated_arguments(harness, arguments):
    def pay(euros: int = 900) -> str:
        return "paid"

    def answerers(call):
        return ["group:managers" if call.arguments["euros"] > 500 else "group:clerks"]

    agent = agent_of(Tool(pay, requires_approval=True), answerers, **arguments)
    assert run_with(harness, agent, True).answerers == [["group:managers"]]
