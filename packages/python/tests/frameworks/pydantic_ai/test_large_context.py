import pytest
from pydantic_ai import Tool
from scripted import Script, durable


@pytest.mark.parametrize("size", [500_000, 2_000_000])
@pytest.mark.parametrize("place", ["deps", "closure"])
@pytest.mark.parametrize("hook", ["validator", "prepare"])
def test_a_hook_that_changes_one_word_of_a_large_text_runs_again(harness, hook, place, size):
    async def handler(task, job):
        own, given = ({"text": "secret".rjust(100).ljust(size)} for _ in range(2))

        async def redact(ctx, value):
            document = ctx.deps if place == "deps" else own
            document["text"] = document["text"].replace("secret", "******")
            return value

        agent = durable(Script(["Done."]), tools=[Tool(lambda: "", name="a", prepare=redact)] * (hook == "prepare"))
        if hook == "validator":
            agent.output_validator(redact)
        await agent.run("Hi", deps=given)
        await job.sleep(60)
        return "secret" in (given if place == "deps" else own)["text"]

    assert harness.run(handler, "type:a").result.json() is False
