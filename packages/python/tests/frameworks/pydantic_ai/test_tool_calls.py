"""The steps of tools, and their approvals."""

import asyncio
from datetime import timedelta

import pytest
from pydantic_ai import (
    ApprovalRequired,
    BinaryContent,
    DeferredToolRequests,
    FunctionToolset,
    ModelRetry,
    RunContext,
    Tool,
)
from pydantic_ai.capabilities import HandleDeferredToolCalls
from scripted import Script, answering, call, durable, failing

from agenthub import Retry, current_job


@pytest.fixture
def refunds():
    return []


@pytest.fixture
def refund(refunds):
    def refund(euros: int):
        refunds.append(euros)
        return f"refunded {euros}"

    return Tool(refund, requires_approval=True)


def approval(key, euros):
    return {"type": "tool-approval", "tool": "refund", "toolCallId": key, "arguments": {"euros": euros}}


def test_parallel_tools_run_at_once_and_keep_their_results(run):
    both = asyncio.Barrier(2)

    async def meet(name: str):
        await both.wait()
        return name

    model = Script([call("meet", "a", name="A"), call("meet", "b", name="B")], [failing(OSError()), "Done."])
    ended = run(answering(durable(model, tools=[meet])))
    assert sorted(ended.labels()) == ["model", "model", "tool:meet a", "tool:meet b"]
    assert model.last_tool_results() == ["A", "B"]


def test_a_sync_tool_that_has_failed_runs_again_with_the_same_idempotency_key(run):
    keys = []

    def pay():
        keys.append(current_job().step_key)
        if len(keys) == 1:
            raise ConnectionError("no route")

    model = Script([call("pay", "a")], [call("pay", "a")], ["Done."])
    ended = run(answering(durable(model, tools=[pay])))
    assert ended.output == "Done."
    assert len(model.requests) == 3
    assert ended.labels("failed") == ["tool:pay a"]
    assert keys[0] == keys[1] != keys[2]


def test_repeated_and_unusual_ids_get_distinct_keys(run):
    ids, seen = ["call_0", "call_0", "call_0#2", "x" * 1000, "x" * 1000], []

    def note(number: int):
        seen.append(number)

    model = Script(*([call("note", id, number=number)] for number, id in enumerate(ids)), ["Done."])
    ended = run(answering(durable(model, tools=[note]), crash=True))
    keys = [step.key for step in ended.steps if step.key]
    assert (ended.output, seen, keys[:2], len(set(keys))) == ("Done.", [0, 1, 2, 3, 4], ["call_0", "call_0#2"], 5)


def test_model_retry_goes_to_the_model_also_in_a_later_run(run):
    calls = []

    def search():
        calls.append(1)
        raise ModelRetry("try another word")

    model = Script([call("search", "a")], [failing(OSError()), "Done."])
    assert run(answering(durable(model, tools=[search]))).output == "Done."
    assert model.last_tool_results() == ["try another word"]
    assert calls == [1]


def test_a_binary_result_is_kept(run):
    image = BinaryContent(b"\x89PNG\xff", media_type="image/png")
    model = Script([call("draw", "a")], [failing(OSError()), "Done."])
    assert run(answering(durable(model, tools=[Tool(lambda: image, name="draw")]))).output == "Done."
    assert model.last_tool_results()[0].data == image.data


def test_a_result_that_is_not_json_fails_the_task_without_calling_the_tool_again(run):
    result = run(answering(durable(Script([call("make", "a")]), tools=[Tool(lambda: object(), name="make")]))).result
    assert result.attempts == 1
    assert "can write as JSON" in result.error


def test_a_toolset_for_one_run_is_recorded(run, refund, refunds):
    agent = durable(Script([call("refund", "a", euros=40)], ["Done."]))
    ended = run(answering(agent, toolsets=[FunctionToolset([refund])], crash=True), answers=[True])
    assert ended.labels() == ["model", "tool:refund a", "model", "after"]
    assert refunds == [40]


def test_a_tool_makes_a_sub_task_once(run, hub, mailbox):
    questions = []
    hub.work(mailbox, lambda task, job: questions.append(task.text()) or "30 days")

    async def ask_policy():
        answer = await current_job().request(mailbox, "How long?")
        await fail_once()
        return answer.text()

    fail_once, model = failing(OSError()), Script([call("ask_policy", "a")], ["Done."])
    assert run(answering(durable(model, tools=[ask_policy]))).output == "Done."
    assert model.last_tool_results() == ["30 days"]
    assert questions == ["How long?"]


def test_an_agent_in_a_tool_has_nested_steps_and_cost_but_no_output(run):
    inner, fail_once = Script(["Secret."]), failing(OSError())
    expert = durable(inner)

    async def delegate():
        result = await expert.run("Hello")
        await fail_once()
        return result.output

    ended = run(answering(durable(Script([call("delegate", "a")], ["Done."]), tools=[delegate])))
    assert ended.chunks == ["Done."]
    assert len(inner.requests) == 1
    assert ended.labels() == ["model", "  model", "tool:delegate a", "model"]
    assert ended.cost == sum(step.cost for step in ended.steps if step.name == "model")


def test_two_approvals_in_one_turn_are_asked_one_after_the_other(run, refund, refunds):
    model = Script(["Wait. ", call("refund", "a", euros=1), call("refund", "b", euros=2)], ["Done."])
    ended = run(answering(durable(model, tools=[refund])), answers=[False, True])
    assert ended.questions == [approval("a", 1), approval("b", 2)]
    assert refunds == [2]
    assert (ended.text, ended.labels()) == ("Wait. Done.", ["model", "tool:refund b", "model"])
    assert model.last_tool_results() == ["The tool call was denied.", "refunded 2"]


def test_an_approval_does_not_apply_to_a_later_call_with_the_same_id(run, refund, refunds):
    model = Script(*[[call("refund", "a", euros=1)]] * 3, ["Done."])
    agent = durable(model, tools=[refund], output_type=[str, DeferredToolRequests])
    ended = run(answering(agent), answers=[True, False, True])
    assert ended.questions == [approval("a", 1), approval("a#2", 1), approval("a#3", 1)]
    assert ([step.key for step in ended.steps if step.key], refunds) == (["a", "a#3"], [1, 1])


def test_a_tool_that_raises_approval_required_runs_again_after_the_approval(run, refunds):
    def refund(ctx: RunContext, euros: int):
        if not ctx.tool_call_approved:
            raise ApprovalRequired
        refunds.append(euros)

    model = Script([call("refund", "a", euros=40)], ["Done."])
    ended = run(answering(durable(model, tools=[refund]), crash=True), answers=[True])
    assert (ended.output, ended.questions, refunds) == ("Done.", [approval("a#2", 40)], [40])
    assert ended.labels() == ["model", "tool:refund a", "tool:refund a#2", "model", "after"]


@pytest.mark.parametrize(("answer", "result"), [(False, "The tool call was denied."), (True, "refunded 40")])
def test_an_answer_holds_if_a_later_run_no_longer_requires_the_approval(run, refund, refunds, answer, result):
    decisions = iter([True])
    tools = FunctionToolset([refund.function], id="shop").approval_required(lambda *_: next(decisions, False))
    model = Script([call("refund", "a", euros=40)], ["Done."])
    ended = run(answering(durable(model, toolsets=[tools]), crash=True), answers=[answer])
    assert (ended.output, ended.questions, model.last_tool_results()) == ("Done.", [approval("a", 40)], [result])
    assert refunds == [40] * answer


def test_a_refusal_holds_if_a_handler_of_the_agent_approves_in_a_later_run(run, refund, refunds):
    declines = iter([None])
    rule = HandleDeferredToolCalls(lambda ctx, requests: next(declines, requests.build_results(approve_all=True)))
    agent = durable(Script([call("refund", "a", euros=40)], ["Done."]), rule, tools=[refund])
    assert run(answering(agent), answers=[False]).output == "Done."
    assert refunds == []


def test_run_stream_asks_for_an_approval(run, refund, refunds):
    agent = durable(Script([call("refund", "a", euros=40)], ["Done."]), tools=[refund])

    async def handler(task, job):
        async with agent.run_stream("Hello") as response:
            return await response.get_output()

    ended = run(handler, answers=[True])
    assert ended.output == "Done."
    assert ended.text == "Done."
    assert refunds == [40]


@pytest.mark.parametrize("options", [{}, {"durable": False}])
def test_an_agent_in_a_tool_can_ask(run, refund, refunds, options):
    clerk = durable(Script([call("refund", "a", euros=40)], ["Secret."]), tools=[refund], name="clerk")

    async def delegate():
        return (await clerk.run("Hello")).output

    def handler(**options):
        return answering(durable(Script([call("delegate", "a")], ["Done."]), tools=[Tool(delegate, **options)]))

    ended = run(handler(**options), answers=[True])
    assert ended.text == "Done."
    assert ended.questions == [approval("clerk/a", 40)]
    assert refunds == [40]


def test_a_handler_with_a_resume_token_waits_for_the_input_of_that_name(run, refund, refunds):
    tokens = asyncio.Queue()

    async def hand_over(ctx, requests, token):
        tokens.put_nowait(token)

    async def approve(hub, stream):
        await hub.answer(stream.mailbox, stream.id, {"approvals": {"a": True}}, name=await tokens.get())

    agent = durable(
        Script([call("refund", "a", euros=40)], ["Done."]), HandleDeferredToolCalls(hand_over), tools=[refund]
    )
    assert run(answering(agent, crash=True), during=approve).output == "Done."
    assert (refunds, tokens.empty()) == ([40], True)


def test_a_wait_for_a_resume_token_times_out(run, refund, refunds):
    waiting = HandleDeferredToolCalls(lambda ctx, requests, token: None, timeout=timedelta(milliseconds=1))
    model = Script([call("refund", "a", euros=40)], ["Done."])
    assert run(answering(durable(model, waiting, tools=[refund]))).output == "Done."
    assert (refunds, "No answer has arrived" in model.last_tool_results()[0]) == ([], True)


def test_parallel_tools_can_wait_on_the_loop_and_in_a_thread(run):
    async def confirm():
        return await current_job().ask({"sure": True}, answer=object)

    def remind():
        return current_job().sleep(0.2) or "reminded"

    model = Script(["One. ", call("confirm", "a"), call("remind", "b")], ["Two."])
    ended = run(answering(durable(model, tools=[confirm, remind]), crash=True), answers=["yes"])
    assert ended.text == "One. Two."
    assert model.last_tool_results() == ["yes", "reminded"]
    assert len(model.requests) == 2


def test_the_default_retry_repeats_a_model_and_a_tool_but_not_a_request_to_the_model(run):
    errors = [ModelRetry("again"), OSError()]

    def look():
        raise errors.pop()

    model = Script(["One. ", failing(OSError()), call("look", "a")], ["Two."])
    defaults = {"step_retry": Retry(backoff_s=0), "step_timeout_s": 3600}
    ended = run(answering(durable(model, tools=[look])), defaults=defaults, max_attempts=1)
    assert (ended.output, ended.text, ended.labels("failed")) == ("Two.", "One. Two.", ["model", "tool:look a"])
