import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import before_agent
from scripted import asking, model_of, reply

from agenthub.frameworks._shared.snapshots import Snapshot, ThoroughSnapshot
from agenthub.frameworks._shared.state_snapshots import StateSnapshot
from agenthub.frameworks.langchain import durable


@pytest.mark.parametrize("place", ["context", "closure"])
@pytest.mark.parametrize(("is_thorough", "end"), [(True, 100), (False, 10)])
def test_a_hook_that_changes_one_word_of_a_large_text_runs_again(harness, monkeypatch, place, is_thorough, end):
    """A sample has the beginning of a text. A journal may have thorough hashes, which cover the whole text."""

    async def handler(task, job):
        own, given = ({"text": "secret".rjust(end).ljust(2_000_000)} for _ in range(2))

        @before_agent
        def redact(state, runtime):
            document = runtime.context if place == "context" else own
            document["text"] = document["text"].replace("secret", "******")

        await create_agent(model_of(reply("Done.")), middleware=durable([redact])).ainvoke(asking(), context=given)
        monkeypatch.undo()
        await job.sleep(60)
        return "secret" in (given if place == "context" else own)["text"]

    if is_thorough:
        monkeypatch.setattr(StateSnapshot, "budget_factor", Snapshot.budget_factor)
        monkeypatch.setattr(Snapshot, "budget_factor", ThoroughSnapshot.budget_factor)
    assert harness.run(handler, "type:a").result.json() is False
