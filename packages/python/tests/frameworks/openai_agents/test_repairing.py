import pytest
from agents import Agent, GuardrailFunctionOutput, SQLiteSession, function_tool, output_guardrail
from repairing import assert_group, pay_over_budget
from scripts import call, model_of

from agenthub.frameworks.openai_agents import Runner


@pytest.mark.parametrize("is_nested", [False, True])
def test_a_group_keeps_a_response_that_has_called_a_tool(hub, mailbox, is_nested):
    agent = Agent("payer", model=model_of(call("pay_over_budget")), tools=[function_tool(pay_over_budget)])
    if is_nested:
        agent = Agent("clerk", model=model_of(call("pay", input="Pay.")), tools=[agent.as_tool("pay", "Pays.")])
    assert_group(hub, mailbox, lambda: Runner.run(agent, "Pay."), skips="called a tool")


@pytest.mark.parametrize("trips", [False, True])
def test_a_group_repeats_an_output_guardrail(hub, mailbox, trips):
    @output_guardrail
    def check(context, agent, output):
        return GuardrailFunctionOutput(None, trips)

    agent = Agent("clerk", model=model_of("Prose."), output_guardrails=[check])
    assert_group(hub, mailbox, lambda: Runner.run(agent, "Pay."))


def test_a_group_adds_no_second_answer_to_a_session(hub, mailbox):
    agent, session = Agent("clerk", model=model_of("Prose.")), SQLiteSession("chat")
    assert_group(hub, mailbox, lambda: Runner.run(agent, "Pay.", session=session), skips="session:add_items")
    session.close()
