"""A message has the metadata of the program without the adapter, although the adapter streams."""

import json

import pytest
from langchain_anthropic import ChatAnthropic
from mock_formats import CHAT_USAGE
from mock_provider import Handler
from plain_or_durable import agent_of, chat, echo, talk, turn
from scripted import asking


@pytest.mark.parametrize("start", [talk, turn])
@pytest.mark.parametrize("responses", [False, True])
def test_the_metadata_of_openai(compare, monkeypatch, start, responses):
    async def program(world):
        agent = agent_of(world, model=chat(world, use_responses_api=responses))
        message = (await start(world, agent, asking()))["messages"][-1]
        # LangChain drops the id of a streamed completion.
        return message.response_metadata | ({} if responses else {"id": None}), message.additional_kwargs

    monkeypatch.setitem(CHAT_USAGE, "prompt_tokens_details", {"cached_tokens": 4})
    assert compare(program, echo).result[0]["model_name"] == "main"


def test_the_metadata_of_anthropic(compare, monkeypatch):
    usage = {"input_tokens": 10, "output_tokens": 5, "cache_read_input_tokens": 3, "cache_creation_input_tokens": 2}
    head = {"id": "m", "type": "message", "role": "assistant", "model": "main", "usage": usage}
    block, end = {"type": "text", "text": "Hi."}, {"stop_reason": "end_turn"}
    events = [
        {"type": "message_start", "message": head | {"content": []}},
        {"type": "content_block_delta", "index": 0, "delta": block | {"type": "text_delta"}},
        {"type": "message_delta", "delta": end, "usage": usage},
        {"type": "message_stop"},
    ]

    def answer(self):
        if json.loads(self.rfile.read(int(self.headers["content-length"]))).get("stream"):
            lines = (f"event: {each['type']}\ndata: {json.dumps(each)}\n\n" for each in events)
            self._send(200, "text/event-stream", "".join(lines).encode(), {})
        else:
            self._send(200, "application/json", json.dumps(head | end | {"content": [block]}).encode(), {})

    def program(world):
        agent = agent_of(world, model=ChatAnthropic(model="main", base_url=world.url, api_key="unused"))
        known = agent.invoke(asking())["messages"][-1].response_metadata
        return known["model"], known["stop_reason"], {name: known["usage"][name] for name in usage}

    monkeypatch.setattr(Handler, "do_POST", answer)
    assert compare(program, echo).result == ("main", "end_turn", usage)
