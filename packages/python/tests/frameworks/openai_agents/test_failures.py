"""What becomes of a task whose handler does not catch an error, and what later runs would lack."""

import asyncio
import json
import threading

import agents
import httpx2
import openai
import pytest
from agents import GuardrailFunctionOutput, ModelSettings, SQLiteSession, function_tool
from mock_provider import Call, HttpError, Reply, turns
from programs import agent_of, by_agent, output_of, report, tool_of
from pydantic import BaseModel
from scripts import amounts, refund_tool

from agenthub import Hub, Retry, current_job
from agenthub.frameworks import run_key
from agenthub.frameworks.openai_agents import Runner

DEFAULTS = {"step_retry": Retry(max_attempts=2, backoff_s=0)}


class Order(BaseModel):
    euros: int


def failing(times, failure, reply):
    return lambda request: failure if request.repeats < times else reply


def task_of(provider, build=agent_of, **options):
    async def handler():
        return (await Runner.run(build(provider), "Hello", **options)).final_output

    return handler


@pytest.mark.parametrize("chat", [False, True])
@pytest.mark.parametrize("handler_of", ["run", "run_streamed"], indirect=True)
@pytest.mark.parametrize(
    "failure", [HttpError(503), Reply("Half", cut=True), Reply("Half", stall=True)], ids=["503", "cut", "stall"]
)
def test_an_outage_uses_no_attempt_and_leaves_no_text(run, provider, handler_of, chat, failure):
    refund, refunds = refund_tool()
    provider.reset(turns(Reply("One. ", [Call("refund")]), failing(2, failure, "Two.")))
    handler = handler_of(agent_of(provider, chat=chat, tools=[refund]), stall_timeout_s=0.3)
    stream = run(handler, max_attempts=2, defaults=DEFAULTS)
    assert stream.output == "Two."
    assert stream.text() == "One. Two."
    assert amounts(refunds) == [500]


def test_the_text_for_an_error_of_a_tool_is_stored_as_an_error(run, provider, address, mailbox):
    @function_tool
    def pay():
        raise ValueError("declined")

    provider.reset(turns(Call("pay"), "Sorry."))
    stream = run(task_of(provider, lambda provider: agent_of(provider, tools=[pay])))
    with Hub(address) as hub:
        steps = hub.steps(mailbox, stream.id).result()
    assert [each.result.json()["is_error"] for each in steps if each.name == "tool:pay"] == [True]


def test_a_server_may_be_declared_to_send_no_finish_reason(run, provider):
    provider.reset(turns(Reply("Whole", cut=True)))
    handler = task_of(provider, lambda provider: agent_of(provider, chat=True), requires_finish_reason=False)
    assert run(handler, max_attempts=1).text() == "Whole"


@pytest.mark.parametrize("end", ["data: [DONE]\n\n", "data:[DONE]\r\n\r\n", ""])
def test_a_stream_without_a_finish_reason_is_whole_only_with_its_last_line(run, end):
    text = "Send\ndata: [DONE]"

    async def body():
        chunk = {"id": "1", "choices": [{"index": 0, "delta": {"content": text}}]}
        for character in f"data: {json.dumps(chunk)}\n\n{end}":
            yield character.encode()

    async def handler():
        http = httpx2.AsyncClient(transport=httpx2.MockTransport(lambda _: httpx2.Response(200, content=body())))
        client = openai.AsyncOpenAI(api_key="unused", base_url="http://127.0.0.1", http_client=http)
        agent = agents.Agent("a", model=agents.OpenAIChatCompletionsModel("a", client))
        try:
            return (await Runner.run(agent, "Hello")).final_output
        except agents.ModelBehaviorError as error:
            return str(error)

    assert (text if end else "requires_finish_reason=False") in run(handler).output


@pytest.mark.parametrize("defaults", [{}, DEFAULTS])
@pytest.mark.parametrize("error", [ConnectionError, TimeoutError, httpx2.HTTPStatusError])
@pytest.mark.parametrize("place", ["input", "enabled", "tool-input", "tool-output", "behavior", "handoff", "output"])
def test_the_transient_error_of_a_callback_is_retried(run, provider, place, error, defaults):
    def callback(name, value):
        def call(*_):
            if name == place and not failures:
                failures.append(name)
                if error is httpx2.HTTPStatusError:
                    httpx2.Response(503, request=httpx2.Request("GET", provider.url)).raise_for_status()
                raise error
            return value

        return call

    failures, passed, allowed = [], GuardrailFunctionOutput(None, False), agents.ToolGuardrailFunctionOutput.allow()
    refund, refunds = refund_tool(
        is_enabled=callback("enabled", True),
        tool_input_guardrails=[agents.ToolInputGuardrail(callback("tool-input", allowed))],
        tool_output_guardrails=[agents.ToolOutputGuardrail(callback("tool-output", allowed))],
    )
    last = agent_of(provider, "b", output_guardrails=[agents.OutputGuardrail(callback("output", passed))])
    agent = agent_of(
        provider,
        tools=[refund],
        input_guardrails=[agents.InputGuardrail(callback("input", passed))],
        tool_use_behavior=callback("behavior", agents.ToolsToFinalOutputResult(False)),
        handoffs=[agents.handoff(last, on_handoff=callback("handoff", None))],
    )
    provider.reset(turns(Call("refund"), Call("transfer_to_b"), "Paid."))
    stream = run(task_of(provider, lambda _: agent), defaults=defaults)
    assert (stream.output, failures, amounts(refunds)) == ("Paid.", [place], [500])


@pytest.mark.parametrize("is_streamed", [False, True])
def test_a_result_has_no_answered_interruptions(run, provider, is_streamed):
    async def handler():
        agent = agent_of(provider, tools=[refund_tool(needs_approval=True)[0]])
        if is_streamed:
            async for _ in (result := Runner.run_streamed(agent, "Hello")).stream_events():
                pass
        else:
            result = await Runner.run(agent, "Hello")
        return "Interrupted." if result.interruptions else result.final_output

    provider.reset(turns(Call("refund"), "Not paid."))
    assert run(handler, False).output == "Not paid."


@pytest.mark.parametrize("place", ["tool", "guardrail"])
def test_the_outage_of_an_inner_agent_postpones_the_task(run, provider, place):
    refund, refunds = refund_tool()
    inner = agent_of(provider, "b", tools=[refund])

    @agents.input_guardrail
    async def check(*_):
        return GuardrailFunctionOutput((await Runner.run(inner, "Go.")).final_output, False)

    options = {"tools": [inner.as_tool("b", "")]} if place == "tool" else {"input_guardrails": [check]}
    outer = turns(Call("b", {"input": "Go."}), report) if place == "tool" else turns("Paid.")
    provider.reset(by_agent(a=outer, b=turns(Call("refund"), failing(2, HttpError(429), "Paid."))))
    stream = run(task_of(provider, lambda _: agent_of(provider, **options)), max_attempts=2, defaults=DEFAULTS)
    assert stream.output == "Paid."
    assert stream.text() == "Paid."
    assert amounts(refunds) == [500]


def test_an_outage_that_cancels_a_guardrail_postpones_the_task(run, provider):
    @agents.input_guardrail
    async def check(*_):
        return GuardrailFunctionOutput((await Runner.run(agent_of(provider, "b"), "Go.")).final_output, False)

    provider.reset(by_agent(a=failing(1, HttpError(503), "Hi."), b=failing(1, Reply("Fine.", delay_s=2), "Fine.")))
    stream = run(task_of(provider, run_config={"input_guardrails": [check]}), defaults=DEFAULTS)
    assert (stream.output, stream.text()) == ("Hi.", "Hi.")


@pytest.mark.parametrize("retries", [0, 1])
def test_the_timeout_of_the_settings_ends_a_call_and_discards_its_text(run, provider, retries):
    provider.reset(failing(2, Reply("Half", stall=True), "Whole."))
    retry = agents.ModelRetrySettings(max_retries=retries, backoff={"initial_delay": 0.001}, policy=lambda _: True)
    config = {"model_settings": ModelSettings(timeout=0.5, retry=retry)}
    stream = run(task_of(provider, run_config=config), max_attempts=2)
    assert (stream.output, stream.text()) == ("Whole.", "Whole.")


@pytest.mark.parametrize("cause", ["status 400", "Max turns", "tripwire"])
def test_a_hopeless_run_is_not_repeated(run, provider, handler_of, cause):
    provider.reset(turns({"status 400": HttpError(400), "Max turns": Call("refund"), "tripwire": "Secret."}[cause]))
    guardrail = agents.OutputGuardrail(lambda *_: GuardrailFunctionOutput(None, True))
    agent = agent_of(provider, tools=[refund_tool()[0]], output_guardrails=[guardrail])
    stream = run(handler_of(agent, max_turns=1), defaults=DEFAULTS)
    assert cause in stream.output
    assert stream.result.attempts == 1
    assert len(provider.requests) == 1


@pytest.mark.parametrize("invalid", ["Sure:", Call("unknown"), Call("transfer_to_b", "{"), Call("refund", "{")])
def test_an_invalid_response_is_requested_again(run, provider, handler_of, invalid):
    refund, refunds = refund_tool(is_enabled=lambda *_: True, failure_error_function=None)
    provider.reset(turns(Call("refund"), failing(1, invalid, '{"euros": 4}')))
    way = agents.handoff(agent_of(provider, "b"), on_handoff=lambda context, order: None, input_type=Order)
    agent = agent_of(provider, tools=[refund], handoffs=[way], output_type=Order)
    stream = run(handler_of(agent, session=SQLiteSession("1")), defaults=DEFAULTS)
    assert stream.output == '{"euros": 4}'
    assert amounts(refunds) == [500]
    assert len(provider.requests) == 3


def test_a_response_that_stays_invalid_uses_up_the_attempts(run, provider, handler_of):
    provider.reset(lambda request: "Sure:")
    result = run(handler_of(agent_of(provider, output_type=Order)), max_attempts=3).result
    assert result.outcome == "failed"
    assert result.attempts == 3
    assert len(provider.requests) == 3


@pytest.mark.parametrize(("failures", "output"), [(1, '{"euros": 4}'), (2, "the step 'model' has failed")])
def test_the_events_of_a_failed_try_are_not_joined_with_those_of_the_next(run, provider, failures, output):
    async def handler():
        events = Runner.run_streamed(agent_of(provider, output_type=Order), "Hello").stream_events()
        return "".join([getattr(each.data, "delta", "") async for each in events if each.type == "raw_response_event"])

    provider.reset(failing(failures, Reply('{"eu', finish="length"), '{"euros": 4}'))
    assert run(handler, defaults=DEFAULTS).output.startswith(output)
    assert len(provider.requests) == 2


def test_the_cost_function_and_the_key_apply_to_agents_in_tools(run, provider):
    def cost(model, usage):
        return {"a": 100, "b": 1}[model] * usage.output_tokens

    async def handler():
        with run_key("ann"):
            await Runner.run(agent_of(provider, tools=[agent_of(provider, "b").as_tool("b", "")]), "Hello", cost=cost)

    provider.reset(by_agent(a=turns(Call("b", {"input": "Go."}), report), b=turns("Done.")))
    stream = run(handler)
    assert (stream.cost, stream.steps[0]) == (1005, "model a@ann/1")


def test_the_model_gets_the_text_of_an_output_that_cannot_be_stored(compare):
    async def program(world):
        tools = [function_tool(lambda: range(3), name_override="count"), tool_of(world, "pay", needs_approval=True)]
        return await output_of(world, agent_of(world, tools=tools))

    seen = compare(program, turns(Call("count"), Call("pay"), report))
    assert seen.result == "range(0, 3) | pay is done"


def test_a_handoff_that_chooses_another_agent_in_a_later_run_fails_the_task(run, provider):
    async def choose(context, arguments):
        return agent_of(provider, names.pop())

    names, way = ["c", "b"], agents.Handoff("route", "", {}, choose, "b")
    provider.reset(turns(Call("route"), HttpError(503)))
    assert "make the choice in a step" in run(task_of(provider, lambda _: agent_of(provider, handoffs=[way]))).output


@pytest.mark.parametrize("problem", ["can't be stored", "session of `as_tool`"])
def test_what_a_later_run_would_lack_fails_the_task(compare, problem):
    async def program(world):
        guardrail = agents.InputGuardrail(lambda *_: GuardrailFunctionOutput(threading.Lock(), False))
        tool = agent_of(world, "b").as_tool("b", "", session=SQLiteSession("2"))
        options = {"tools": [tool]} if "session" in problem else {"input_guardrails": [guardrail]}
        return await output_of(world, agent_of(world, **options))

    compare(program, by_agent(a=turns(Call("b", {"input": "Go."}), "Done."), b=turns("Fine.")), stops=problem)


def test_an_output_that_cannot_be_stored_is_text_in_every_run(run, provider):
    async def handler():
        tools = [function_tool(lambda: range(3), name_override="count")]
        result = await Runner.run(agent_of(provider, tools=tools, tool_use_behavior="stop_on_first_tool"), "Hello")
        outputs.append(result.new_items[-1].output)
        await current_job().sleep(0.001)

    outputs = []
    provider.reset(turns(Call("count")))
    run(handler)
    assert outputs == ["range(0, 3)"] * 2


@pytest.mark.short
@pytest.mark.parametrize("undoes", [False, True])
def test_a_tool_runs_again_unless_its_error_was_compensated(run, provider, undoes):
    log, errors = [], [RuntimeError("a passing error")]

    @function_tool(failure_error_function=None)
    async def charge(seat: int):
        if seat == 2 and errors:
            await asyncio.sleep(0.1)
            raise errors.pop()
        log.append(seat)

    async def handler():
        try:
            await Runner.run(agent_of(provider, tools=[charge]), "Book it.")
        except Exception:
            if undoes:
                await current_job().step("release", lambda: log.append(0))
            raise

    provider.reset(turns([Call("charge", {"seat": each}) for each in (1, 2, 3)], "Booked."))
    outcome = run(handler).result.outcome
    assert (outcome, sorted(log)) == (("failed", [0, 1, 3]) if undoes else ("succeeded", [1, 2, 3]))
