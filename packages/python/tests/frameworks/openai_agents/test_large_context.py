import agents
import pytest
from scripts import model_of

from agenthub.frameworks._shared.snapshots import Snapshot, ThoroughSnapshot
from agenthub.frameworks._shared.state_snapshots import StateSnapshot
from agenthub.frameworks.openai_agents import Runner


@pytest.mark.parametrize("place", ["context", "closure"])
@pytest.mark.parametrize(("is_thorough", "end"), [(True, 100), (False, 10)])
def test_a_hook_that_changes_one_word_of_a_large_text_runs_again(harness, monkeypatch, place, is_thorough, end):
    """A sample has the beginning of a text. A journal may have thorough hashes, which cover the whole text."""

    async def handler(task, job):
        own, given = ({"text": "secret".rjust(end).ljust(2_000_000)} for _ in range(2))

        @agents.input_guardrail
        def redact(wrapper, agent, input):
            document = wrapper.context if place == "context" else own
            document["text"] = document["text"].replace("secret", "******")
            return agents.GuardrailFunctionOutput(None, False)

        await Runner.run(agents.Agent("a", model=model_of("Done."), input_guardrails=[redact]), "Hi", context=given)
        monkeypatch.undo()
        await job.sleep(60)
        return "secret" in (given if place == "context" else own)["text"]

    if is_thorough:
        monkeypatch.setattr(StateSnapshot, "budget_factor", Snapshot.budget_factor)
        monkeypatch.setattr(Snapshot, "budget_factor", ThoroughSnapshot.budget_factor)
    assert harness.run(handler, "type:a").result.json() is False
