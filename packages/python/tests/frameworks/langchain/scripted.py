"""A scripted chat model, and a way to run a handler to its end."""

import asyncio
import json
import re
import uuid
from dataclasses import dataclass
from typing import Any

from differential import with_output
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, AIMessageChunk
from langchain_core.outputs import ChatGeneration, ChatGenerationChunk, ChatResult
from task_warnings import assert_warns
from waiting import TIMEOUT_S

TOKENS = 10
USAGE = {"input_tokens": 7, "output_tokens": 3, "total_tokens": TOKENS}


def call(name, id="call_0", **arguments):
    return {"name": name, "id": id, "args": arguments}


def reply(text="", *calls):
    return AIMessage(text, tool_calls=list(calls))


class Model(BaseChatModel):
    """`script` gives a reply for a prompt. `prompts` has those of all calls, also of the model's copies."""

    script: Any
    prompts: Any

    @property
    def _llm_type(self):
        return "scripted"

    def bind_tools(self, tools, **options):
        return self

    def _reply(self, messages):
        self.prompts.append(messages)
        return self.script(messages)

    def _generate(self, messages, stop=None, run_manager=None, **options):
        message = self._reply(messages).model_copy(update={"usage_metadata": USAGE})
        return ChatResult(generations=[ChatGeneration(message=message)])

    def _stream(self, messages, stop=None, run_manager=None, **options):
        message = self._reply(messages)
        yield ChatGenerationChunk(message=AIMessageChunk([{"type": "reasoning", "reasoning": "Hmm.", "index": 0}]))
        for word in re.findall(r"\S+\s*", message.text):
            yield ChatGenerationChunk(message=AIMessageChunk([{"type": "text", "text": word, "index": 1}]))
        calls = [
            {"name": each["name"], "id": each["id"], "args": json.dumps(each["args"]), "index": index}
            for index, each in enumerate(message.tool_calls)
        ]
        yield ChatGenerationChunk(message=AIMessageChunk([], tool_call_chunks=calls, usage_metadata=USAGE))


def model_of(*replies, script=None, **fields):
    """By default, the number of AI messages in the prompt selects the reply."""
    script = script or (lambda messages: replies[sum(isinstance(each, AIMessage) for each in messages)])
    return Model(script=script, prompts=[], **fields)


def asking(text="Hello"):
    return {"messages": [{"role": "user", "content": text}]}


@dataclass
class Outcome:
    id: str
    result: Any
    text: str
    chunks: list
    questions: list
    steps: list
    cost: int

    @property
    def value(self):
        assert self.result.outcome == "succeeded", self.result.error
        return self.result.json() if self.result.content_type == "application/json" else self.result.text()


def run(hub, handler, answer=lambda question: True, mailbox=None, defaults=None, warns="", output="text", **fields):
    """Runs one task with the handler. `answer` gets each question, and cancels the task by returning `...`."""
    mailbox = mailbox or f"type:{uuid.uuid4().hex}"

    def follow():
        stream = hub.stream(mailbox, id=(id := uuid.uuid4().hex), backoff_s=0.001, retain=True, **fields)
        chunks, questions = [], []
        for event in stream:
            if event.kind == "output":
                chunks.append(event.content.text())
            elif event.kind == "question":
                questions.append(event.content.json() if event.content.kind == "json" else event.content.text())
                given = answer(questions[-1])
                sent = (
                    hub.cancel(mailbox, id) if given is ... else hub.answer(mailbox, id, given, question=event.number)
                )
                sent.result(TIMEOUT_S)
        steps = [each for each in hub.steps(mailbox, id).result(TIMEOUT_S) if each.kind == "step"]
        cost = hub.task_tree(mailbox, id).result(TIMEOUT_S).tasks[0].total_cost
        assert_warns(hub.get_task(mailbox, id, include_history=True).result(TIMEOUT_S), warns)
        return Outcome(id, stream.result, stream.text(), chunks, questions, steps, cost)

    async def main():
        worker = hub.work(mailbox, with_output(handler, output), **(defaults or {}))
        try:
            return await asyncio.to_thread(follow)
        finally:
            await asyncio.to_thread(worker.close)

    return asyncio.run(main())
