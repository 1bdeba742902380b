"""A replay of a model's error whose attributes could not all be stored."""

import threading

import agents
import pytest
from scripts import model_of

from agenthub.frameworks.openai_agents import Runner

pytestmark = pytest.mark.short


class VendorError(Exception):
    def __init__(self):
        super().__init__("The vendor has refused.")
        self.response = self.body = threading.Lock()


def handler_of(policy, on_error=str):
    async def handler(task, job):
        retry = agents.ModelRetrySettings(max_retries=1, backoff={"initial_delay": 0.001}, policy=policy)
        settings = agents.ModelSettings(retry=retry)
        try:
            agent = agents.Agent("a", model=model_of(VendorError(), "Done."), model_settings=settings)
            output = (await Runner.run(agent, "Hello")).final_output
        except VendorError as error:
            output = on_error(error)
        await job.sleep(60)
        return output

    return handler


@pytest.mark.parametrize(("retries", "output"), [(True, "Done."), (False, "The vendor has refused.")])
def test_the_retry_logic_of_the_sdk_does_not_hold_the_task(harness, retries, output):
    assert harness.run(handler_of(lambda _: retries), "type:a").result.text() == output


@pytest.mark.parametrize(
    "handler",
    [
        handler_of(lambda context: context.error.response.locked()),
        handler_of(lambda context: bool(context.error.response)),
        handler_of(lambda _: False, lambda error: error.response is None),
    ],
    ids=["attribute in a policy", "truth in a policy", "handler"],
)
def test_a_program_that_uses_such_an_attribute_is_held(harness, handler):
    with pytest.raises(AssertionError, match="is held: the program reads the attribute 'response'"):
        harness.run(handler, "type:a")
