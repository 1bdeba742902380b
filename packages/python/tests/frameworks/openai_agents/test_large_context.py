import agents
import pytest
from scripts import model_of

from agenthub.frameworks.openai_agents import Runner


@pytest.mark.parametrize("place", ["context", "closure"])
def test_a_hook_that_changes_one_word_of_a_large_text_runs_again(harness, place):
    async def handler(task, job):
        own, given = ({"text": "secret".rjust(100).ljust(2_000_000)} for _ in range(2))

        @agents.input_guardrail
        def redact(wrapper, agent, input):
            document = wrapper.context if place == "context" else own
            document["text"] = document["text"].replace("secret", "******")
            return agents.GuardrailFunctionOutput(None, False)

        await Runner.run(agents.Agent("a", model=model_of("Done."), input_guardrails=[redact]), "Hi", context=given)
        await job.sleep(60)
        return "secret" in (given if place == "context" else own)["text"]

    assert harness.run(handler, "type:a").result.json() is False
