"""The real clients of four providers. The SDK reaches those of Anthropic, Google and Bedrock through any-llm."""

import agents
import pytest
from agents.extensions.models.any_llm_model import AnyLLMModel
from mock_provider import FAILURES, Reply, turns
from programs import agent_of, runner_of
from provider_suite import ANSWER, ProviderSuite, refund_of

PREFIXES = {"anthropic": "anthropic", "google": "gemini", "bedrock": "bedrock"}
AWS = {"ACCESS_KEY_ID": "unused", "SECRET_ACCESS_KEY": "unused", "DEFAULT_REGION": "us-east-1", "MAX_ATTEMPTS": "1"}


def guardrail(check, has_step):
    class Hooks(agents.AgentHooks):
        async def on_start(self, context, agent):
            check()

    guard = agents.InputGuardrail(lambda *_: agents.GuardrailFunctionOutput(check(), False), run_in_parallel=False)
    return {"input_guardrails": [guard]} if has_step else {"hooks": Hooks()}


class TestProviders(ProviderSuite):
    @pytest.fixture
    def program(self, monkeypatch):
        for name, value in AWS.items():
            monkeypatch.setenv(f"AWS_{name}", value)

        async def program(world, api, guard=None, **options):
            tools = [agents.function_tool(refund_of(world))]
            agent = agent_of(world, chat=api == "chat", tools=tools, **guardrail(*guard) if guard else {})
            if api in PREFIXES:
                key = None if api == "bedrock" else "unused"
                agent.model = AnyLLMModel(f"{PREFIXES[api]}/main", world.origin, key, api="chat_completions")
                agent.model_settings = agents.ModelSettings(max_tokens=100)
            if api == "bedrock":
                # The SDK passes an argument that boto3 refuses, also without the adapter.
                events = agent.model._get_provider().client.meta.events
                events.register("before-parameter-build", lambda params, **_: params.pop("extra_headers", None))
            return [(await runner_of(world).run(agent, "Hello", **options if world.durable else {})).final_output]

        return program

    @pytest.mark.parametrize("api", ["chat", "responses"])
    @pytest.mark.parametrize("stream", ["always", "auto"])
    def test_a_response_that_the_sdk_rejects_is_paid_once(self, task, api, stream):
        def cost(model, usage):
            tokens.append(usage.output_tokens)
            return 1

        tokens = []
        seen = task(api, turns(Reply(finish="length")), stream=stream, cost=cost)
        assert len(seen.requests) == 2
        assert tokens == [5, 5]

    @pytest.mark.short
    @pytest.mark.parametrize("options", [{}, {"requires_finish_reason": False}])
    @pytest.mark.parametrize(("api", "reason", "attempts"), [each for each in FAILURES if each[0] not in PREFIXES])
    def test_a_reported_failure_is_requested_again(self, task, api, reason, attempts, options):
        """any-llm drops the reasons of the other APIs."""
        seen = task(api, lambda request: ANSWER if request.repeats else Reply("Half", finish=reason), **options)
        assert (seen.output, seen.ended.attempts) == (ANSWER, attempts), seen.ended.error
