from deploying import OLD, REFUSAL, Code, Deployments, two_refunds
from langchain.agents import create_agent
from langchain.agents.middleware import HumanInTheLoopMiddleware
from langchain_core.messages import HumanMessage
from langgraph.checkpoint.memory import InMemorySaver
from plain_or_durable import chat, last_text

from agenthub.frameworks.deepagents import create_deep_agent
from agenthub.frameworks.langchain import durable
from agenthub.frameworks.langgraph import run_turn


class TestAgent(Deployments):
    held = ("name",)
    asked_again = "argument of waiting tool", "renamed waiting tool"
    asks_one_by_one = has_checkpoints = False

    async def agent(self, site, code):
        rule = code.approval is True or {"allowed_decisions": ["approve", "reject"], "when": code.approval}
        graph = self.graph_of(
            {name: rule for name in code.tools if name.startswith("refund") and code.approval},
            code.answerers,
            model=chat(site, code.model, temperature=code.temperature),
            tools=list(site.tools(code).values()),
            name=code.name,
            system_prompt=code.instructions,
            checkpointer=site.store.setdefault("checkpoints", InMemorySaver()) if self.has_checkpoints else None,
        )
        input = {"messages": [HumanMessage(code.prompt)]}
        if self.has_checkpoints:
            return last_text(await run_turn(graph, input, answerers=code.answerers))
        return last_text(await graph.ainvoke(input))

    def graph_of(self, rules, answerers, **arguments):
        approvals = [HumanInTheLoopMiddleware(rules)] if rules else []
        return create_agent(middleware=durable(approvals, answerers=answerers), **arguments)


class TestTurn(TestAgent):
    held, has_checkpoints = (), True

    def test_an_open_question_outlives_its_rule(self, site, provider):
        """A turn asks about one call at a time, so the new rule applies to the second call."""
        provider.reset(two_refunds)
        site.begin(OLD, REFUSAL)
        assert site.deploy(Code(approval=False)).endswith("Too much refund done")
        assert site.effects == ["refund"]


class TestDeepAgent(TestAgent):
    def graph_of(self, rules, answerers, **arguments):
        return create_deep_agent(interrupt_on=rules | {"write_file": True}, answerers=answerers, **arguments)


class TestDeepTurn(TestDeepAgent):
    held, has_checkpoints = (), True

    def test_a_task_whose_node_is_gone_is_held(self, site, monkeypatch):
        """Without any rule, the graph lacks the node that has asked."""
        site.begin(OLD, answer=True)
        with monkeypatch.context() as patch:
            patch.setattr(self, "graph_of", lambda *_, **arguments: create_deep_agent(**arguments))
            assert site.deploy(OLD) == "held"
        assert (site.deploy(OLD), site.effects) == ("refund done", ["charge", "refund"])
