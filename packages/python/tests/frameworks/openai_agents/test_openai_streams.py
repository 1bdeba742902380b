"""The repair of Chat Completions streams, which all adapters share, on both of OpenAI's clients."""

import asyncio
import contextvars

import openai
import pytest
from mock_provider import Reply, turns
from programs import client_of
from provider_suite import REFUNDS

from agenthub.frameworks._shared.stream_ends import watch_next_streams

REQUEST = {"model": "main", "messages": [{"role": "user", "content": "Hello"}], "stream": True}


def read_blocking(url):
    with openai.OpenAI(api_key="unused", base_url=url) as client:
        return list(client.chat.completions.create(**REQUEST))


def read_async(url):
    async def read():
        async with client_of(url) as client:
            return [chunk async for chunk in await client.chat.completions.create(**REQUEST)]

    return asyncio.run(read())


@pytest.mark.short
@pytest.mark.parametrize("read", [read_blocking, read_async])
def test_a_stream_gets_distinct_indexes_and_keeps_its_refusal(provider, read):
    provider.reset(turns(Reply(calls=REFUNDS, refusal="I can't.", indexes="equal")))
    context = contextvars.copy_context()
    ends = context.run(watch_next_streams)
    chunks = context.run(read, provider.url)
    assert [call.index for chunk in chunks for call in chunk.choices[0].delta.tool_calls or ()] == [0, 1]
    assert [(each.refusal, each.is_done) for each in ends] == [("I can't.", True)]
