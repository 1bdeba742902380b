from pydantic_ai import Agent, RunContext
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel
from repairing import assert_repaired

from agenthub.frameworks.pydantic_ai import AgentHubDurability


def test_a_replay_from_the_model_forgets_later_state_and_refusals(hub, mailbox):
    def run_agent(euros):
        def respond(messages, info):
            parts = [*(ToolCallPart(name, {"euros": euros}, name) for name in ("note", "pay")), TextPart("Done.")]
            return ModelResponse([parts[len(messages) // 2]])

        agent = Agent(FunctionModel(respond), deps_type=dict, capabilities=[AgentHubDurability(state=True)])

        @agent.tool
        def note(context: RunContext[dict], euros: int) -> None:
            context.deps["noted"].append(euros)

        @agent.tool(requires_approval=True)
        def pay(context: RunContext[dict], euros: int) -> None:
            context.deps["paid"].append(euros)

        deps = {"noted": [], "paid": []}
        agent.run_sync(f"Pay {euros}.", deps=deps)
        return deps

    assert_repaired(hub, mailbox, run_agent, {"noted": [400], "paid": [400]})
