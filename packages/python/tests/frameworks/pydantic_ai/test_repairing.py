import asyncio

import pytest
from pydantic_ai import Agent, RunContext, TextOutput, ToolOutput
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel
from repairing import assert_group, assert_repaired, from_step, pay_over_budget
from scripted import Script, call, durable

from agenthub import PermanentError, TaskFailedError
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


def paying_agent(pay, **options):
    """Calls `pay`, and then answers with all its prompts."""

    def respond(messages, info):
        prompts = [part.content for part in messages[0].parts[:-1]] + [info.instructions or ""]
        return ModelResponse([ToolCallPart("pay") if len(messages) == 1 else TextPart("".join(prompts))])

    return Agent(FunctionModel(respond), tools=[pay], capabilities=[AgentHubDurability()], **options)


@pytest.mark.parametrize(
    ("correction", "answer"),
    [
        ({"instructions": "new"}, "new"),
        ({"system_prompt": "new"}, "new"),
        ({"system_prompt": "old"}, "old"),
    ],
)
def test_a_replay_from_a_later_call_uses_a_correction(hub, mailbox, correction, answer):
    options, payments = {"system_prompt": "old"}, []

    def pay() -> None:
        payments.append(40)

    def handler(task, job):
        output = paying_agent(pay, **options).run_sync("Pay.").output
        if options is not correction:
            raise PermanentError("the answer is wrong")
        return output

    hub.work(mailbox, handler)
    hub.publish(mailbox, id="a", retain=True).result()
    *_, failure = hub.events(mailbox, "a")
    options = correction
    [listed] = from_step(hub, mailbox, "a", "model#last").tasks
    from_step(hub, mailbox, "a", "model#last", [listed.confirmation])
    *_, end = hub.events(mailbox, "a", after=failure.number)
    warnings = hub.get_task(mailbox, "a", include_history=True).result().replay_warnings
    assert end.result.text() == answer
    assert payments == [40]
    assert not warnings


@pytest.mark.parametrize("asks", [False, True])
def test_a_replay_from_the_model_names_the_risk_of_a_cancelled_tool(hub, mailbox, asks):
    async def handler(task, job):
        async def pay() -> None:
            if asks:
                await job.ask("Pay?", answer=object)
            timeout.reschedule(0)
            await asyncio.sleep(60)

        async with asyncio.timeout(None) as timeout:
            await paying_agent(pay).run("Pay.")

    async def fail():
        hub.work(mailbox, handler)
        await hub.request(mailbox, id="a", max_attempts=1, on_question=lambda _: "yes")

    with pytest.raises(TaskFailedError, match="TimeoutError"):
        asyncio.run(fail())
    [listed] = from_step(hub, mailbox, "a", "model").tasks
    assert "may have been interrupted" in "".join(listed.cautions)


def test_a_replay_from_the_model_names_the_risk_of_a_tool_whose_result_was_not_stored(hub, mailbox):
    def pay() -> object:
        return object()

    hub.work(mailbox, lambda task, job: paying_agent(pay).run_sync("Pay.").output)
    with pytest.raises(TaskFailedError):
        hub.request(mailbox, id="a", max_attempts=1).result()
    [listed] = from_step(hub, mailbox, "a", "model").tasks
    assert "idempotency key" in "".join(listed.cautions)


PAY, ANSWER = call("pay_over_budget", "a"), call("answer", "b", response=40)


def send(text: str) -> str:
    return text


@pytest.mark.parametrize("name", [None, "clerk"])
@pytest.mark.parametrize(
    ("response", "output_type", "skips"),
    [
        ([PAY], str, "called a tool"),
        ([PAY, ANSWER], ToolOutput(int, name="answer"), "called a tool"),
        ([call("final_result", "a", euros=40)], pay_over_budget, "called a tool"),
        (["Prose."], TextOutput(send), 'finished steps: "output"'),
        ([ANSWER], ToolOutput(int, name="answer"), ""),
        (["Prose."], str, ""),
    ],
)
def test_a_group_keeps_a_response_that_has_called_a_tool(hub, mailbox, name, response, output_type, skips):
    agent = durable(Script(response), name=name, tools=[pay_over_budget], end_strategy="exhaustive")
    assert_group(hub, mailbox, lambda: agent.run("Pay.", output_type=output_type), skips=skips)


@pytest.mark.parametrize(("output_type", "refuses"), [(int, False), (int, True), (str, True)])
def test_a_group_repeats_an_output_validator(hub, mailbox, output_type, refuses):
    response = "40" if output_type is str else call("final_result", "a", response=40)
    agent = durable(Script([response]), name="clerk", output_type=output_type)

    @agent.output_validator
    def check(euros):
        if refuses:
            raise PermanentError("the answer is wrong")
        return euros

    async def stream():
        async with agent.run_stream("Pay.") as result:
            await result.get_output()

    assert_group(hub, mailbox, stream)
