"""The formats of Anthropic's Messages, Google's generateContent and Interactions, and Bedrock's Converse."""

import json
import struct
import zlib

from mock_formats import Format, words


def chat_request(system, turns, tools, result_of):
    """`turns` has the role and the blocks of each message. `result_of` gives None for a block that is no result."""
    messages = [{"role": "system", "content": system}]
    for role, blocks in turns:
        results = [] if isinstance(blocks, str) else [each for each in map(result_of, blocks) if each is not None]
        messages += [{"role": "tool", "content": each} for each in results] or [{"role": role, "content": blocks}]
    return {"messages": messages, "tools": tools}


class Anthropic(Format):
    def as_chat(self, body):
        turns = [(each["role"], each["content"]) for each in body["messages"]]
        return chat_request(body.get("system"), turns, body.get("tools"), lambda block: block.get("content"))

    def whole(self, reply, name, body):
        content = [{"type": "thinking", "thinking": reply.reasoning, "signature": "signed"}] if reply.reasoning else []
        content += [{"type": "text", "text": reply.text}] if reply.text else []
        for call in reply.calls:
            content.append({"type": "tool_use", "id": call.id, "name": call.name, "input": json.loads(call.arguments)})
        head = {"id": f"msg_{name}", "type": "message", "role": "assistant", "model": body["model"]}
        usage = {"input_tokens": 10 if reply.usage else 0, "output_tokens": 5 if reply.usage else 0}
        reason = reply.reason("end_turn", "tool_use", "max_tokens", "refusal")
        return head | {"content": content, "stop_reason": reason, "stop_sequence": None, "usage": usage}

    def events(self, reply, name, body):
        whole = self.whole(reply, name, body)
        usage = whole["usage"] | {"output_tokens": 1 if reply.usage else 0}
        yield {"type": "message_start", "message": whole | {"content": [], "stop_reason": None, "usage": usage}}
        for index, block in enumerate(whole["content"]):
            empty = {key: type(block[key])() for key in ("text", "thinking", "signature", "input") if key in block}
            yield {"type": "content_block_start", "index": index, "content_block": block | empty}
            if "input" in block:
                deltas = [{"type": "input_json_delta", "partial_json": json.dumps(block["input"])}]
            else:
                deltas = [{"type": f"{key}_delta", key: word} for key in empty for word in words(block[key])]
            yield from ({"type": "content_block_delta", "index": index, "delta": each} for each in deltas)
            if reply.is_whole or block is not whole["content"][-1]:
                yield {"type": "content_block_stop", "index": index}
        if reply.overloaded:
            yield {"type": "error", "error": {"type": "overloaded_error", "message": "Overloaded"}}
        if reply.is_whole:
            delta = {"stop_reason": whole["stop_reason"], "stop_sequence": None}
            yield {"type": "message_delta", "delta": delta, "usage": whole["usage"]}
            yield {"type": "message_stop"}

    def frame(self, event):
        return f"event: {event['type']}\n".encode() + super().frame(event)

    def error(self, error, message):
        kind = {400: "invalid_request_error", 429: "rate_limit_error"}.get(error.status, "api_error")
        return {"type": "error", "error": {"type": error.code or kind, "message": message}}


class Google(Format):
    def as_chat(self, body):
        def result_of(part):
            answer = part.get("functionResponse")
            return answer and " ".join(map(str, answer["response"].values()))

        turns = [("assistant" if each.get("role") == "model" else "user", each["parts"]) for each in body["contents"]]
        tools = [each for tool in body.get("tools", ()) for each in tool.get("functionDeclarations", ())]
        return chat_request(body.get("systemInstruction", {}).get("parts"), turns, tools, result_of)

    def whole(self, reply, name, body):
        # Unlike a stream, a blocked response has none of its text.
        parts = [] if reply.finish == "content_filter" else self._parts(reply, lambda text: [text] if text else [])
        return self._chunk(reply, name, parts, is_last=True)

    def events(self, reply, name, body):
        yield from (self._chunk(reply, name, [part]) for part in self._parts(reply, words))
        if reply.overloaded:
            yield {"error": {"code": 503, "message": "Overloaded", "status": "UNAVAILABLE"}}
        if reply.is_whole:
            yield self._chunk(reply, name, [], is_last=True)

    def error(self, error, message):
        status = {400: "INVALID_ARGUMENT", 429: "RESOURCE_EXHAUSTED"}.get(error.status, "UNAVAILABLE")
        return {"error": {"code": error.status, "message": message, "status": error.code or status}}

    def _parts(self, reply, split):
        parts = [{"text": each, "thought": True} for each in split(reply.reasoning)]
        parts += [{"text": each} for each in split(reply.text)]
        calls = ({"id": call.id, "name": call.name, "args": json.loads(call.arguments)} for call in reply.calls)
        return parts + [{"functionCall": each} for each in calls]

    def _chunk(self, reply, name, parts, *, is_last=False):
        head = {"responseId": name, "modelVersion": "mock"}
        if reply.usage:
            head["usageMetadata"] = {"promptTokenCount": 10, "candidatesTokenCount": 5, "totalTokenCount": 15}
        if reply.finish == "blocked_prompt":
            return head | {"promptFeedback": {"blockReason": "SAFETY"}}
        candidate = {"content": {"role": "model", "parts": parts}} if parts else {}
        if is_last:
            candidate["finishReason"] = reply.reason("STOP", "STOP", "MAX_TOKENS", "SAFETY")
        return head | {"candidates": [candidate | {"index": 0}]}


class Interactions(Google):
    """Only streams of text."""

    def as_chat(self, body):
        return {}

    def events(self, reply, name, body):
        head = {"id": name, "model": body["model"]}
        yield {"event_type": "interaction.created", "interaction": head | {"status": "in_progress"}}
        yield {"event_type": "step.start", "index": 0, "step": {"type": "model_output"}}
        for word in words(reply.text):
            yield {"event_type": "step.delta", "index": 0, "delta": {"type": "text", "text": word}}
        if reply.is_whole:
            yield {"event_type": "step.stop", "index": 0}
            yield {"event_type": "interaction.completed", "interaction": head | {"status": reply.finish or "completed"}}


class Bedrock(Format):
    stream_type = "application/vnd.amazon.eventstream"

    def as_chat(self, body):
        turns = [(each["role"], each["content"]) for each in body.get("messages", ())]
        tools = [each["toolSpec"] for each in body.get("toolConfig", {}).get("tools", ())]
        return chat_request(body.get("system"), turns, tools, lambda block: block.get("toolResult", {}).get("content"))

    def whole(self, reply, name, body):
        thought = {"reasoningText": {"text": reply.reasoning, "signature": "signed"}}
        content = [{"reasoningContent": thought}] if reply.reasoning else []
        content += [{"text": reply.text}] if reply.text else []
        for call in reply.calls:
            content.append({"toolUse": {"toolUseId": call.id, "name": call.name, "input": json.loads(call.arguments)}})
        usage = {"inputTokens": 10, "outputTokens": 5, "totalTokens": 15}
        return {
            "output": {"message": {"role": "assistant", "content": content}},
            "stopReason": reply.reason("end_turn", "tool_use", "max_tokens", "content_filtered"),
            "usage": usage if reply.usage else dict.fromkeys(usage, 0),
            "metrics": {"latencyMs": 1},
        }

    def events(self, reply, name, body):
        whole = self.whole(reply, name, body)
        content = whole["output"]["message"]["content"]
        yield "messageStart", {"role": "assistant"}
        for index, block in enumerate(content):
            place = {"contentBlockIndex": index}
            if call := block.get("toolUse"):
                deltas = [{"toolUse": {"input": json.dumps(call.pop("input"))}}]
                yield "contentBlockStart", place | {"start": block}
            elif thought := block.get("reasoningContent"):
                deltas = [{"reasoningContent": {key: value}} for key, value in thought["reasoningText"].items()]
            else:
                deltas = [{"text": word} for word in words(block["text"])]
            yield from (("contentBlockDelta", place | {"delta": each}) for each in deltas)
            if reply.is_whole or block is not content[-1]:
                yield "contentBlockStop", place
        if reply.overloaded:
            yield "throttlingException", {"message": "Too many requests."}
        if reply.is_whole:
            yield "messageStop", {"stopReason": whole["stopReason"]}
            yield "metadata", {"usage": whole["usage"], "metrics": whole["metrics"]}

    def frame(self, event):
        """A message of AWS's binary event stream."""

        def with_checksum(data):
            return data + struct.pack(">I", zlib.crc32(data))

        name, payload, string_type = event[0], json.dumps(event[1]).encode(), 7
        kind = "exception" if name.endswith("Exception") else "event"
        headers = b"".join(
            bytes([len(key)]) + key.encode() + struct.pack(">BH", string_type, len(value)) + value.encode()
            for key, value in {":message-type": kind, f":{kind}-type": name}.items()
        )
        prelude = with_checksum(struct.pack(">II", 16 + len(headers) + len(payload), len(headers)))
        return with_checksum(prelude + headers + payload)

    def error(self, error, message):
        kind = {400: "Validation", 429: "Throttling"}.get(error.status, "ServiceUnavailable")
        return {"__type": error.code or f"{kind}Exception", "message": message}
