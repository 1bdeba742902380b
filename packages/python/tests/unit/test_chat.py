"""The pure core of `agenthub.chat`, against the vectors that all SDKs share."""

import json
from pathlib import Path

import pytest
from google.protobuf.json_format import ParseDict

from agenthub._tasks.events import event_of
from agenthub.chat._http import server_sent_event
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
