"""The pure core of `agenthub.chat`, against the vectors that all SDKs share."""

import json
import sys
from pathlib import Path

import pytest
from google.protobuf.json_format import ParseDict

from agenthub._tasks.events import event_of
from agenthub.chat._http import server_sent_event
from agenthub.chat._parts.parts_reply import PartsReply
from agenthub.chat._request import NewTurn, Refusal, parse_post
from agenthub.chat._text_reply import TextReply
from agenthub.v1.stream_pb2 import StreamEvent

VECTORS = json.loads((Path(__file__).parents[4] / "test/conformance/chat/vectors.json").read_bytes())


def outcome_of(body):
    try:
        post = parse_post("ann", body, "nonce")
    except Refusal as refusal:
        return {"status": refusal.status, "error": str(refusal)}
    if isinstance(post, NewTurn):
        return {"taskId": post.task_id, "text": post.turn.text, "messages": post.turn.messages}
    return {"taskId": post.task_id, "decisions": {str(number): each for number, each in post.decisions.items()}}


def chunks_for(events):
    reply = TextReply("T", lambda result: f"shown: {result.error}")
    chunks = reply.start()
    for number, event in enumerate(events, 1):
        if decision := event.get("decide"):
            chunks += reply.decide(decision["question"], decision.get("approved"))
        else:
            chunks += reply.add(event_of(number, ParseDict(event, StreamEvent())))
    return [json.loads(server_sent_event(chunk).removeprefix(b"data:")) for chunk in chunks + reply.finish()]


@pytest.mark.parametrize("vector", VECTORS["requests"], ids=lambda vector: vector["name"])
def test_request(vector):
    assert outcome_of(vector["body"]) == vector["expected"]


@pytest.mark.parametrize("vector", VECTORS["replies"], ids=lambda vector: vector["name"])
def test_reply(vector):
    assert chunks_for(vector["events"]) == vector["chunks"]


def model_call(id, has_start):
    call = {"toolCallId": id, "toolName": "read"}
    chunks = [
        *[{"type": "start-step"}] * has_start,
        {"type": "tool-input-start", **call},
        {"type": "tool-input-delta", **call, "inputTextDelta": "{}"},
        {"type": "tool-input-available", **call, "input": {}},
        {"type": "tool-output-available", **call, "output": 1},
    ]
    contents = [{"json": json.dumps(chunk)} for chunk in chunks] + [{"text": "word "}] * 5
    return [StreamEvent(output={**content, "step": id}) for content in contents]


def executed_lines(reply, events):
    lines, former = 0, sys.gettrace()

    def count(*_):
        nonlocal lines
        lines += 1
        return count

    reply.start()
    sys.settrace(count)
    try:
        for number, event in enumerate(events, 1):
            reply.add(event_of(number, event))
    finally:
        sys.settrace(former)
    return lines


@pytest.mark.parametrize("attempts", [1, 2])
@pytest.mark.parametrize(("has_parts", "has_start"), [(True, True), (True, False), (False, False)])
def test_the_work_for_an_event_does_not_grow_with_the_answer(has_parts, has_start, attempts):
    def lines_per_call(calls):
        output = [event for id in range(calls) for event in model_call(str(id), has_start)]
        reply = PartsReply("T") if has_parts else TextReply("T", str)
        return executed_lines(reply, [StreamEvent(attempt={}), *output] * attempts) / calls

    assert lines_per_call(60) < 1.1 * lines_per_call(6)
