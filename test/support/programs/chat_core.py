"""Runs the cases of test/conformance/chat-differential.test.ts, one on each line of the input, and prints the outcomes."""

import sys

from google.protobuf.json_format import ParseDict

from agenthub._tasks.events import event_of
from agenthub.chat._json import parse, stringify
from agenthub.chat._parts.browser_results import with_browser_results
from agenthub.chat._parts.parts_reply import PartsReply
from agenthub.chat._request import NewTurn, Refusal, parse_post
from agenthub.chat._text_reply import TextReply
from agenthub.chat._turn import encode_turn
from agenthub.v1.stream_pb2 import StreamEvent


def error_text(result):
    return f"shown: {result.error}"


def reply(case):
    id, has_parts = case["taskId"], case["hasParts"]
    options = {"base": case.get("base"), "shown": case.get("shown"), "error_text": case["hasErrorText"] and error_text}
    reply = PartsReply(id, **options) if has_parts else TextReply(id, error_text)
    chunks = []
    for number, call in enumerate(case["calls"], 1):
        if "start" in call:
            chunks.append(reply.start())
        elif "decide" in call:
            chunks.append(reply.decide(call["decide"], call.get("decision")))
        else:
            event = event_of(number, ParseDict(call["event"], StreamEvent()))
            chunks.append(reply.add(event, is_for_user=call["isForUser"]))
    chunks.append(reply.finish())
    if not has_parts:
        return {"chunks": chunks}
    return {"chunks": chunks, "message": reply.message, "end": reply.end, "finishReason": reply.finish_reason}


def request(case):
    post = parse_post(case["user"], case["body"], "nonce", has_parts=case["hasParts"])
    turn = post.turn
    common = [post.task_id, post.conversation, turn.text, turn.messages, parse(encode_turn(turn).decode())]
    if isinstance(post, NewTurn):
        return ["new", *common, post.unused_id, post.replaces]
    return ["continue", *common, post.shown, list(post.decisions.items())]


def results(case):
    return with_browser_results(case["stored"], case["shown"])


for line in sys.stdin.buffer:
    case = parse(line.decode())
    try:
        outcome = {"reply": reply, "request": request, "results": results}[case["kind"]](case)
    except Refusal as refusal:
        outcome = {"status": refusal.status, "error": str(refusal)}
    sys.stdout.buffer.write(stringify(outcome) + b"\n")
