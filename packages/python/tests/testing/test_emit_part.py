import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from pydantic import BaseModel, Field

from agenthub.chat._output import emit_part

LARGE = [{"type": "data-table", "data": f'{letter}"😀' * 100_000} for letter in "ab"]


def joined(run):
    text = ""
    for chunk in (each.content.json() for each in run.events if each.kind == "output"):
        if chunk["type"] != "chunk-piece":
            yield chunk
            continue
        assert len(chunk["text"]) <= 16_384
        text += chunk["text"]
        if chunk.get("last"):
            yield json.loads(text)
            text = ""


class Result(BaseModel):
    type: str = "tool-output-available"
    call_id: str = Field("1", alias="toolCallId")
    output: object = None
    dynamic: bool | None = None


def test_a_coroutine_emits_models_and_large_chunks(agenthub):
    async def handler(task, job):
        await emit_part(job, Result())
        await emit_part(job, LARGE[0])

    result = {"type": "tool-output-available", "toolCallId": "1", "output": None}
    assert list(joined(agenthub.run(handler, "type:parts"))) == [result, LARGE[0]]


def test_the_pieces_of_two_threads_do_not_mix(agenthub):
    def handler(task, job):
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda chunk: emit_part(job, chunk), LARGE))

    assert sorted(joined(agenthub.run(handler, "type:parts")), key=str) == LARGE


@pytest.mark.parametrize("chunk", ["text", {"data": 1}, {"type": "data-x", "data": object()}])
def test_an_invalid_chunk_fails_the_task_at_once(agenthub, chunk):
    run = agenthub.run(lambda task, job: emit_part(job, chunk).result(), "type:parts", check=False)
    assert run.result.outcome != "succeeded"
    assert "`type`" in run.result.error or "JSON" in run.result.error
    assert not any(each.kind == "attempt" for each in run.events)
