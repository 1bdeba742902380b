"""Tool calls, their errors and their approvals."""

import asyncio
import dataclasses
import threading

import agents
import pytest
from agents import Agent, RunConfig, function_tool
from agents.mcp import MCPServer
from mcp.types import CallToolResult, TextContent, Tool
from pydantic import BaseModel
from scripts import TOKENS, amounts, call, model_of, outputs_seen, refund_tool
from waiting import TIMEOUT_S

from agenthub import PermanentError, Retry, RetryLater, StepError, current_job
from agenthub.frameworks.openai_agents import Runner


class Order(BaseModel):
    euros: int


def running(agent, **options):
    async def handler():
        return (await Runner.run(agent, "Hello", **options)).final_output

    return handler


def test_two_approvals_in_one_turn_are_asked_in_order_and_a_refusal_reaches_the_model(run, handler_of):
    refund, refunds = refund_tool(needs_approval=True)
    look, looks = refund_tool(name_override="look")
    calls = [call("refund", "first", euros=1), call("look", euros=0), call("refund", "second", euros=2)]
    model = model_of(["One. ", *calls], "Two.")
    stream = run(handler_of(Agent("a", model=model, tools=[refund, look])), False, True)
    assert stream.questions == [
        {"type": "tool-approval", "tool": "refund", "toolCallId": "a/first", "arguments": {"euros": 1}},
        {"type": "tool-approval", "tool": "refund", "toolCallId": "a/second", "arguments": {"euros": 2}},
    ]
    assert amounts(refunds) == [2]
    assert amounts(looks) == [0]
    assert stream.text() == "One. Two."
    assert sorted(outputs_seen(model)) == ["Tool execution was not approved.", "refunded 0", "refunded 2"]
    assert "tool:refund a/second" in stream.steps


def test_a_call_id_may_be_longer_than_a_key(run):
    refund, refunds = refund_tool(needs_approval=True)
    model = model_of(call("refund", "signature" * 100, euros=4), "Done.")
    stream = run(running(Agent("a", model=model, tools=[refund])), True)
    assert stream.output == "Done."
    assert amounts(refunds) == [4]
    assert f"tool:refund {stream.questions[0]['toolCallId']}" in stream.steps


def test_a_refused_call_stays_refused_if_the_policy_changes(run, handler_of):
    decisions = [True, False, False]

    async def policy(context, arguments, call_id):
        return decisions.pop(0)

    refund, refunds = refund_tool(needs_approval=policy)
    stream = run(handler_of(Agent("a", model=model_of(call("refund", euros=4), "No."), tools=[refund])), False)
    assert stream.output == "No."
    assert refunds == []


@pytest.mark.parametrize(("arguments", "answers"), [({"euros": 4}, []), ({}, [True])])
def test_a_default_that_the_policy_cannot_see_needs_an_approval(run, arguments, answers):
    async def is_large(context, arguments, call_id):
        return arguments.get("euros", 0) > 100

    refund, refunds = refund_tool(needs_approval=is_large)
    stream = run(running(Agent("a", model=model_of(call("refund", **arguments), "Done."), tools=[refund])), *answers)
    assert len(stream.questions) == len(answers)
    assert len(refunds) == 1


def test_a_tool_that_is_disabled_during_the_model_call_does_not_run(run):
    model = model_of(call("refund", euros=4))
    refund, refunds = refund_tool(is_enabled=lambda context, agent: not model.calls)
    stream = run(running(Agent("a", model=model, tools=[refund])), max_attempts=1)
    assert "currently disabled" in stream.output
    assert refunds == []


def test_parallel_tools_run_at_the_same_time_with_their_own_keys(run, handler_of):
    barrier = threading.Barrier(2, timeout=TIMEOUT_S)

    @function_tool
    def meet() -> str:
        barrier.wait()
        return current_job().step_key

    model = model_of([call("meet", "first"), call("meet", "second")], ConnectionError(), "Done.")
    assert run(handler_of(Agent("a", model=model, tools=[meet]))).output == "Done."
    assert outputs_seen(model, 1) == outputs_seen(model, 2)
    assert len(set(outputs_seen(model))) == 2


@pytest.mark.parametrize(
    ("annotation", "output", "restored"),
    [
        (Order, Order(euros=4), Order(euros=4)),
        (list[Order], [Order(euros=4)], [Order(euros=4)]),
        (None, Order(euros=4), Order(euros=4)),
        (str, {"z": [1, None], "a": 1.5}, {"z": [1, None], "a": 1.5}),
        (None, None, None),
        (None, {1: (2,)}, {1: (2,)}),
        (None, b"\xff", b"\xff"),
        (threading.Event, (1, 2), (1, 2)),
        (agents.ToolOutputImage, agents.ToolOutputImage(file_id="f"), agents.ToolOutputImage(file_id="f")),
        (None, [agents.ToolOutputText(text="a")], [agents.ToolOutputText(text="a")]),
    ],
)
def test_the_model_gets_an_output_as_without_the_adapter_in_every_run(run, annotation, output, restored):
    def look():
        return output

    class Hooks(agents.RunHooks):
        async def on_tool_end(self, context, agent, tool, result):
            seen.append(result)

    look.__annotations__, seen = {"return": annotation} if annotation else {}, []
    model = model_of(call("look"), "Done.", call("look"), ConnectionError(), "Done.")
    agent = Agent("a", model=model, tools=[function_tool(look)])
    asyncio.run(running(agent)())
    assert run(running(agent, hooks=Hooks())).output == "Done."
    assert outputs_seen(model, 1) == outputs_seen(model, 3) == outputs_seen(model, 4)
    assert seen == [restored, restored]


@pytest.mark.parametrize(
    ("error", "options", "config"),
    [
        (ValueError("no luck"), {}, {}),
        (ValueError("no luck"), {"failure_error_function": lambda context, error: repr(error)}, {}),
        (ValueError("no luck"), {}, {"tool_error_formatter": lambda failure: repr(failure.error)}),
        (ValueError("no luck"), {"output_type": Order}, {}),
        (asyncio.CancelledError(), {}, {}),
        ("hang", {"timeout": 0.01}, {}),
        ("hang", {"timeout": 0.01, "output_type": Order}, {}),
        (None, {"output_type": Order}, {}),
    ],
)
def test_the_model_gets_an_error_text_as_without_the_adapter_in_every_run(run, error, options, config):
    calls = []

    @function_tool(**options)
    async def look():
        calls.append(1)
        if error == "hang":
            await asyncio.Event().wait()
        if error:
            raise error
        return {"euros": 4}

    model = model_of(call("look"), "Done.", call("look"), ConnectionError(), "Done.")
    handler = running(Agent("a", model=model, tools=[look]), run_config=config)
    asyncio.run(handler())
    assert run(handler).output == "Done."
    assert outputs_seen(model, 1) == outputs_seen(model, 3) == outputs_seen(model, 4)
    assert len(calls) == 2


@pytest.mark.parametrize("options", [{}, {"failure_error_function": lambda context, error: "failed"}])
def test_retry_later_requeues_the_task_and_cuts_off_the_other_tools(run, handler_of, options):
    keys = []

    @function_tool(**options)
    async def busy() -> str:
        keys.append(current_job().step_key)
        if len(keys) == 1:
            raise RetryLater(0.001)
        return "free"

    @function_tool
    async def slow() -> str:
        if len(keys) < 2:
            await asyncio.Event().wait()
        return "slow"

    model = model_of([call("busy"), call("slow")], "Done.")
    assert run(handler_of(Agent("a", model=model, tools=[busy, slow])), max_attempts=1).output == "Done."
    assert outputs_seen(model) == ["free", "slow"]
    assert keys == [keys[0]] * 2


@pytest.mark.parametrize(
    ("error", "options"), [(PermanentError("no luck"), {}), (ValueError("no luck"), {"failure_error_function": None})]
)
def test_an_error_that_is_not_for_the_model_reaches_the_handler_as_a_step_error(run, error, options):
    @function_tool(**options)
    async def look() -> str:
        raise error

    async def handler():
        with pytest.raises(StepError) as raised:
            await Runner.run(Agent("a", model=model_of(call("look")), tools=[look]), "Hello")
        return raised.value.type, raised.value.permanent

    assert run(handler).result.json() == [type(error).__name__, isinstance(error, PermanentError)]


def test_a_tool_can_ask(run, handler_of):
    @function_tool
    async def look() -> str:
        return await current_job().ask({"why": "?"}, answer=object)

    model = model_of(["One. ", call("look")], "Two.")
    stream = run(handler_of(Agent("a", model=model, tools=[look])), "because")
    assert stream.output == "Two."
    assert stream.text() == "One. Two."
    assert outputs_seen(model) == ["because"]


def test_the_default_retry_repeats_a_model_call_within_the_attempt(run, handler_of):
    refund, refunds = refund_tool()
    model = model_of(call("refund", euros=1), ValueError(), "Done.")
    defaults = {"step_retry": Retry(backoff_s=0), "step_timeout_s": 3600}
    stream = run(handler_of(Agent("a", model=model, tools=[refund])), defaults=defaults, max_attempts=1)
    assert stream.output == "Done."
    assert stream.text() == "Done."
    assert amounts(refunds) == [1]


def test_a_cancellation_ends_the_tool_and_does_not_reach_the_model(run, handler_of, hub, mailbox):
    @function_tool
    async def look() -> str:
        try:
            child = current_job().request(f"{mailbox}-nobody")
            await hub.cancel(mailbox, "task")
            return (await child).text()
        finally:
            has_ended.set()

    has_ended, model = threading.Event(), model_of(call("look"), "Done.")
    assert run(handler_of(Agent("a", model=model, tools=[look])), id="task").result.outcome == "cancelled"
    assert has_ended.wait(TIMEOUT_S)
    assert len(model.calls) == 1


def test_a_failed_subtask_reaches_the_model_but_a_spent_budget_ends_the_task(run, hub, mailbox):
    def fail(task, job):
        raise PermanentError("no luck")

    @function_tool
    async def delegate() -> str:
        return (await current_job().request(f"{mailbox}-child", cost=1)).text()

    hub.work(f"{mailbox}-child", fail)
    agent = Agent("a", model=model_of(call("delegate"), "Done.", call("delegate")), tools=[delegate])
    assert run(running(agent)).output == "Done."
    assert "budget" in run(running(agent), budget=TOKENS).output


def test_the_tools_of_an_mcp_server_are_approved_and_recorded(run, handler_of):
    @dataclasses.dataclass
    class Server(MCPServer):
        calls: list
        name = "shop"
        connect = cleanup = list_prompts = get_prompt = None

        def __post_init__(self):
            super().__init__(require_approval={"pay": "always"})

        async def list_tools(self, run_context=None, agent=None):
            return [Tool(name=name, input_schema={"type": "object"}) for name in ("look", "pay")]

        async def call_tool(self, tool_name, arguments, meta=None):
            self.calls.append(tool_name)
            return CallToolResult(content=[TextContent(type="text", text=tool_name)])

    server, model = Server([]), model_of(call("look"), call("pay"), ConnectionError(), "Done.")
    agent = Agent("a", model=model, mcp_servers=[server], mcp_config={"tool_needs_approval": lambda *_: False})
    assert run(handler_of(agent), True).output == "Done."
    assert server.calls == ["look", "pay"]
    assert outputs_seen(model) == [[{"type": "input_text", "text": name}] for name in server.calls]


def test_a_tool_may_pass_the_configuration_to_the_runner_of_the_sdk(run):
    @function_tool
    async def consult(context: agents.tool_context.ToolContext) -> str:
        return (await agents.Runner.run(Agent("b"), "Hello", run_config=context.run_config)).final_output

    model = model_of(call("consult"), "Inner.", "Done.")
    stream = run(running(Agent("a", tools=[consult]), run_config=RunConfig(model=model)))
    assert (stream.text(), stream.steps) == ("Done.", ["model a/1", "tool:consult a/consult", "model a/2"])
