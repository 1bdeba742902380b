"""An agent that streams the answers of a language model: the one at LLM_URL, or else a small local one."""

import os
import signal
import sys
from collections.abc import Callable, Iterator
from typing import Any

from agenthub import Hub, Job, Task

# Continues a conversation, whose messages have a `role` and a `content`, and yields the answer in pieces.
Model = Callable[[list[Any]], Iterator[str]]


def main(address: str, agent: str) -> None:
    # Ctrl-C ends the process without a traceback.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    url = os.environ.get("LLM_URL")
    model = remote_model(url) if url else local_model()

    def answer(task: Task, job: Job) -> Iterator[str]:
        yield from model(task.json())

    hub = Hub(address, agent)
    hub.work("type:chat", answer, concurrency=4)
    hub.wait()


def remote_model(url: str) -> Model:
    """A model behind an OpenAI-compatible API."""
    from openai import OpenAI

    name = os.environ.get("LLM_MODEL") or sys.exit("With LLM_URL, also set LLM_MODEL to the name of a model.")
    # The client requires a key, although local servers ignore it.
    client = OpenAI(base_url=url, api_key=os.environ.get("LLM_KEY") or "none")

    def generate(messages: list[Any]) -> Iterator[str]:
        with client.chat.completions.create(model=name, messages=messages, stream=True) as chunks:
            for chunk in chunks:
                if chunk.choices and (text := chunk.choices[0].delta.content):
                    yield text

    return generate


def local_model() -> Model:
    """A small model on the CPU of this machine."""
    from smollm import SmolLM

    return SmolLM().generate


if __name__ == "__main__":
    main(*sys.argv[1:])
