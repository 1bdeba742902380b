"""Model calls, their text and their cost."""

import asyncio
import json

import agents
import httpx2
import pytest
from agents import Agent, GuardrailFunctionOutput, ModelResponse, ModelSettings, RunConfig, Usage
from agents.models import get_default_model_settings
from agents.testing import assistant_message
from openai import AsyncOpenAI
from openai.types.responses import ResponseTextDeltaEvent
from pydantic import BaseModel
from scripts import TOKENS, amounts, call, model_of, refund_tool

from agenthub import StepError, current_job
from agenthub.frameworks.openai_agents import Runner


class Provider(agents.ModelProvider):
    def __init__(self, **models):
        self.models = models

    def get_model(self, model_name):
        return self.models[model_name]


class ResponsesApi:
    """Streams a list of output items for each request, without a socket."""

    def __init__(self, *turns):
        self.turns, self.requests = list(turns), []
        http = httpx2.AsyncClient(transport=httpx2.MockTransport(self.respond))
        client = AsyncOpenAI(api_key="unused", base_url="http://127.0.0.1/v1", http_client=http)
        self.config = RunConfig(model_provider=agents.OpenAIProvider(openai_client=client))

    def respond(self, request):
        assert request.url.path == "/v1/responses"
        self.requests.append(json.loads(request.content))
        output = self.turns.pop(0)
        response = {"id": f"resp_{len(self.requests)}", "object": "response", "output": output}
        events = [{"type": "response.reasoning_summary_text.delta", "delta": "secret"}]
        for part in (part for item in output if item["type"] == "message" for part in item["content"]):
            events += [{"type": "response.output_text.delta", "delta": letter} for letter in part["text"]]
        usage = {"input_tokens": 10, "output_tokens": 3, "total_tokens": TOKENS}
        events.append({"type": "response.completed", "response": response | {"status": "completed", "usage": usage}})
        body = "".join(f"data: {json.dumps(event)}\n\n" for event in events)
        return httpx2.Response(200, text=body, headers={"content-type": "text/event-stream"})


def message(text):
    return assistant_message(text).to_dict()


def test_outside_a_handler_the_agent_is_interrupted_as_usual():
    refund, refunds = refund_tool(needs_approval=True)
    agent = Agent("a", model=model_of(call("refund", euros=4)), tools=[refund])
    result = asyncio.run(Runner.run(agent, "Hello"))
    assert [each.name for each in result.interruptions] == ["refund"]
    assert result.last_agent is agent
    assert refunds == []
    assert agent.model.calls[0].streamed is False


def test_a_failed_model_call_fails_the_attempt_and_the_next_attempt_continues_there(run, handler_of):
    refund, refunds = refund_tool()
    model = model_of(["One. ", call("refund", euros=4)], ConnectionError("lost"), "Two.")
    agent = Agent("a", model=model, tools=[refund])
    stream = run(handler_of(agent))
    assert (stream.output, stream.text(), stream.cost) == ("Two.", "One. Two.", 2 * TOKENS)
    assert stream.steps == ["model a/1", "tool:refund a/refund", "model a/2"]
    assert amounts(refunds) == [4]
    assert model.calls[1].input == model.calls[2].input
    assert (agent.model, agent.tools) == (model, [refund])


@pytest.mark.parametrize("source", ["name", "configured name", "configured object", "dictionary"])
def test_a_model_is_recorded_wherever_it_is_set(run, source):
    model = model_of("Hi.")
    provider = Provider(small=model)
    config = {
        "name": RunConfig(model_provider=provider),
        "configured name": RunConfig(model="small", model_provider=provider),
        "configured object": RunConfig(model=model),
        "dictionary": {"model": model},
    }[source]

    async def handler():
        agent = Agent("a", model="small" if source == "name" else None)
        return (await Runner.run(agent, "Hello", run_config=config)).final_output

    stream = run(handler)
    assert (stream.text(), stream.steps, stream.cost) == ("Hi.", ["model a/1"], TOKENS)


def test_the_responses_api_gets_its_own_items_back_after_an_approval(run, handler_of):
    reasoning = {"type": "reasoning", "id": "rs_1", "summary": [], "encrypted_content": "opaque"}
    search = {"type": "web_search_call", "id": "ws_1", "status": "completed", "action": {"type": "search"}}
    first = [reasoning, search, message("One. "), call("refund", euros=4).to_dict()]
    api = ResponsesApi(first, [message("Two.")])
    refund, _ = refund_tool(needs_approval=True)
    stream = run(handler_of(Agent("a", tools=[refund, agents.WebSearchTool()]), run_config=api.config), True)
    assert (stream.output, stream.text(), stream.cost) == ("Two.", "One. Two.", 2 * TOKENS)
    assert api.requests[1]["input"][1:-1] == first


@pytest.mark.parametrize("model", [None, "gpt-5.4"])
def test_a_request_has_the_settings_that_it_has_without_the_adapter(run, model):
    api = ResponsesApi([message("Hi.")], [message("Hi.")])
    agent = Agent("a", model=model, instructions="Be brief.", tools=[refund_tool()[0]])

    async def handler():
        async for _ in Runner.run_streamed(agent, "Hello", run_config=api.config).stream_events():
            pass

    asyncio.run(handler())
    run(handler)
    assert api.requests[0] == api.requests[1]
    # The SDK has no reasoning effort for the default model of every version.
    assert ("reasoning" in api.requests[0]) == bool(model or get_default_model_settings().reasoning)


def test_a_chain_of_responses_continues_after_an_approval(run, handler_of):
    api = ResponsesApi([call("refund", euros=4).to_dict()], [message("Done.")])
    agent = Agent("a", tools=[refund_tool(needs_approval=True)[0]])
    assert run(handler_of(agent, run_config=api.config, previous_response_id="resp_0"), True).output == "Done."
    assert [each["previous_response_id"] for each in api.requests] == ["resp_0", "resp_1"]


def test_a_hosted_mcp_tool_asks_for_its_approval(run):
    asked = {"type": "mcp_approval_request", "id": "mcpr_1", "server_label": "s", "name": "pay", "arguments": "{}"}
    api = ResponsesApi([asked], [message("Paid.")])
    tool = agents.HostedMCPTool({"type": "mcp", "server_label": "s", "server_url": "http://127.0.0.1/mcp"})

    async def handler():
        return (await Runner.run(Agent("a", tools=[tool]), "Hello", run_config=api.config)).final_output

    stream = run(handler, True)
    assert stream.questions == [{"type": "tool-approval", "tool": "pay", "toolCallId": "a/mcpr_1", "arguments": {}}]
    assert stream.output == "Paid."
    assert api.requests[1]["input"][-1]["approve"] is True


def test_a_consumer_of_the_stream_gets_the_same_text_items_and_usage_in_a_later_run(run):
    model = model_of(["One. ", call("refund", euros=4)], "Two.")
    agent = Agent("a", model=model, tools=[refund_tool(needs_approval=True)[0]])
    runs = []

    async def handler():
        result, text, items = Runner.run_streamed(agent, "Hello"), "", []
        async for event in result.stream_events():
            if event.type == "run_item_stream_event":
                items.append(event.name)
            elif event.type == "raw_response_event" and event.data.type == "response.output_text.delta":
                text += event.data.delta
        assert isinstance(result, agents.RunResultStreaming)
        runs.append((text, items, result.context_wrapper.usage.total_tokens, result.to_input_list()))
        if len(runs) == 1:
            raise ConnectionError

    assert run(handler, True).text() == "One. Two."
    assert runs[0] == runs[1]
    assert runs[0][::2] == ("One. Two.", 2 * TOKENS)


@pytest.mark.short
@pytest.mark.parametrize("has_step", [False, True])
def test_a_check_beside_a_replayed_stream_stops_it_at_the_same_place(run, has_step):
    class Writer(agents.Model):
        get_response = None

        async def stream_response(self, **_):
            for index, letter in enumerate("abcdef"):
                await asyncio.sleep(0)
                if index == 3:
                    await is_checked.wait()
                yield ResponseTextDeltaEvent.construct(type="response.output_text.delta", delta=letter)
            await asyncio.Event().wait()

    async def read():
        result, text, check = Runner.run_streamed(Agent("a", model=Writer()), "Hello"), "", None
        async for event in result.stream_events():
            text += event.data.delta if event.type == "raw_response_event" else ""
            if text == "a":
                check = asyncio.create_task(Runner.run(checker, text))
                check.add_done_callback(lambda _: is_checked.set())
            if check and check.done():
                result.cancel()
        return text

    async def handler():
        texts.append(await (current_job().step("read", read) if has_step else read()))
        await current_job().ask({}, answer=object)
        if len(texts) == 1:
            raise ConnectionError

    texts, is_checked, checker = [], asyncio.Event(), Agent("b", model=model_of("Stop."))
    run(handler, "")
    assert texts == ["abcd", "abcd"]


def test_an_input_guardrail_beside_a_replayed_stream_gives_no_warning(run):
    class Writer(agents.Model):
        get_response = None

        async def stream_response(self, **request):
            has_begun.set()
            async for event in model_of("Done.").stream_response(**request):
                while not results[-1].input_guardrail_results:
                    await asyncio.sleep(0.001)
                yield event

    async def guard(*_):
        await has_begun.wait()
        return GuardrailFunctionOutput(None, False)

    async def handler():
        results.append(Runner.run_streamed(agent, "Hello"))
        async for _ in results[-1].stream_events():
            pass
        if len(results) == 1:
            raise ConnectionError
        return results[-1].final_output

    results, has_begun = [], asyncio.Event()
    agent = Agent("a", model=Writer(), input_guardrails=[agents.InputGuardrail(guard)])
    assert run(handler).output == "Done."


def test_structured_output_is_parsed_and_not_emitted(run):
    class Verdict(BaseModel):
        euros: int

    agent = Agent("a", model=model_of('{"euros": 4}'), output_type=Verdict)

    async def handler():
        verdict = (await Runner.run(agent, "Hello")).final_output
        await current_job().ask({}, answer=object)
        return repr(verdict)

    stream = run(handler, "")
    assert (stream.output, stream.text()) == ("Verdict(euros=4)", "")


def test_a_model_that_cannot_stream_has_its_text_emitted_at_once(run, handler_of):
    class Simple(agents.Model):
        async def get_response(self, *args, **kwargs):
            return ModelResponse([assistant_message("Hi.")], Usage(input_tokens=5, output_tokens=2), None)

        async def stream_response(self, *args, **kwargs):
            raise NotImplementedError

    stream = run(handler_of(Agent("a", model=Simple())))
    assert (stream.output, stream.text(), stream.cost) == ("Hi.", "Hi.", 7)


@pytest.mark.parametrize("place", ["agent", "run"])
def test_the_sdk_retries_within_the_attempt(run, place):
    settings = ModelSettings(retry=agents.ModelRetrySettings(max_retries=2, policy=lambda context: True))
    model = model_of(ConnectionError("lost"), call("refund", euros=4), "Done.")
    agent = Agent("a", model=model, tools=[refund_tool(needs_approval=True)[0]])
    agent = agent.clone(model_settings=settings) if place == "agent" else agent
    config = RunConfig(model_settings=settings if place == "run" else None)

    async def handler():
        return (await Runner.run(agent, "Hello", run_config=config)).final_output, current_job().attempt

    assert run(handler, True).result.json() == ["Done.", 1]


def test_a_handler_takes_the_same_fallback_in_a_later_run(run):
    async def handler():
        try:
            await Runner.run(agent, "Hello")
        except StepError as error:
            result = await Runner.run(agent, "Hello")
            await current_job().ask({}, answer=object)
            return f"{error.type}, {result.final_output}"

    agent = Agent("a", model=model_of(ConnectionError("lost"), "Hi."))
    assert run(handler, "").output == "ConnectionError, Hi."


def test_the_agent_of_a_guardrail_runs_concurrently_and_is_recorded_without_its_text(run, handler_of):
    checker = Agent("checker", model=model_of("Harmless."))

    @agents.input_guardrail
    async def check(context, agent, text):
        return GuardrailFunctionOutput((await Runner.run(checker, text)).final_output, False)

    model = model_of(call("refund", euros=4), "Done.")
    agent = Agent("a", model=model, tools=[refund_tool(needs_approval=True)[0]], input_guardrails=[check])
    stream = run(handler_of(agent), True)
    assert (stream.output, stream.text(), stream.cost) == ("Done.", "Done.", 3 * TOKENS)
    assert "model a/checker/1" in stream.steps


@pytest.mark.parametrize(("answer", "text"), [("Public.", "Public."), ("Secret.", "")])
def test_text_is_emitted_only_after_the_output_guardrails_have_passed(run, handler_of, answer, text):
    guardrail = agents.OutputGuardrail(lambda context, agent, output: GuardrailFunctionOutput(None, "Secret" in output))
    stream = run(handler_of(Agent("a", model=model_of(answer), output_guardrails=[guardrail])), max_attempts=1)
    assert stream.text() == text
    assert stream.output.endswith(text or "triggered tripwire")
