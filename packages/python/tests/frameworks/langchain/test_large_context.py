import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import before_agent
from scripted import asking, model_of, reply

from agenthub.frameworks.langchain import durable


@pytest.mark.parametrize("place", ["context", "closure"])
def test_a_hook_that_changes_one_word_of_a_large_text_runs_again(harness, place):
    async def handler(task, job):
        own, given = ({"text": "secret".rjust(100).ljust(2_000_000)} for _ in range(2))

        @before_agent
        def redact(state, runtime):
            document = runtime.context if place == "context" else own
            document["text"] = document["text"].replace("secret", "******")

        await create_agent(model_of(reply("Done.")), middleware=durable([redact])).ainvoke(asking(), context=given)
        await job.sleep(60)
        return "secret" in (given if place == "context" else own)["text"]

    assert harness.run(handler, "type:a").result.json() is False
