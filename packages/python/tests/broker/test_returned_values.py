"""What becomes of the streams, messages and futures that a handler returns."""

import asyncio
import io

import pytest
from waiting import TIMEOUT_S

from agenthub import TaskFailedError, Upload

DELTAS = ["Hel", None, "lo", None]


class ModelStream:
    async def __aiter__(self):
        for delta in DELTAS:
            yield delta


def generator(task, job):
    yield from DELTAS


async def async_generator(task, job):
    async for delta in ModelStream():
        yield delta


async def returns_async_iterable(task, job):
    return ModelStream()


async def returns_generator(task, job):
    return generator(task, job)


@pytest.mark.parametrize("handler", [generator, async_generator, returns_async_iterable, returns_generator])
def test_yielded_and_returned_chunks_are_emitted_without_none(hub, mailbox, handler):
    async def main():
        hub.work(mailbox, handler)
        return [event.content.text() async for event in hub.stream(mailbox) if event.kind == "output"]

    assert asyncio.run(asyncio.wait_for(main(), TIMEOUT_S)) == ["Hel", "lo"]


async def echo(task, job):
    return task


@pytest.mark.parametrize("payload", [b"image", Upload(b"image")])
def test_a_returned_task_passes_its_payload_on(hub, mailbox, payload):
    async def main():
        hub.work(mailbox, echo)
        return await hub.request(mailbox, payload, content_type="image/png")

    result = asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))
    with result.open() as reader:
        assert reader.read() == b"image"
        assert result.content_type == "image/png"


@pytest.mark.parametrize(
    ("handler", "advice"),
    [
        (lambda task, job: job.request("nobody"), r"was never awaited: await it, call its result\(\)"),
        (lambda task, job: job.request("nobody", detached=True), r"wait for a future with `result\(\)`"),
        (lambda task, job: io.BytesIO(b"image"), "wrap a file in `Upload`"),
        (lambda task, job: map(str, [1]), "collect its items in a list"),
        (lambda task, job: {"task": task}, r"result.task .* send its content"),
        (lambda task, job: job.request("nobody", ttl_s=0.001).exception().result, "which has not succeeded"),
    ],
)
def test_a_value_that_only_gives_access_to_content_is_refused_with_advice(hub, mailbox, handler, advice):
    hub.work(mailbox, handler)
    with pytest.raises(TaskFailedError, match=advice) as raised:
        hub.request(mailbox).result(TIMEOUT_S)
    assert raised.value.result.attempts == 1
