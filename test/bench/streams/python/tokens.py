"""The scripted model, and the check of its answers. ../tokens.ts describes the formats."""

import asyncio
import random
import time
from collections.abc import AsyncIterator, Callable

MAILBOX = "type:chat"
PROMPT_BYTES = 8000
TOKENS = 300
GAP_MS = 20
PROMPT_TEXT = random.randbytes(PROMPT_BYTES // 2).hex()


def now_ms() -> float:
    return time.monotonic() * 1000


def prompt_for(count: int, end_ms: float) -> str:
    return f"{count} {round(end_ms)} {PROMPT_TEXT}"[:PROMPT_BYTES]


async def model(prompt: str) -> AsyncIterator[str]:
    """Answers a prompt. Like a remote model, it keeps its schedule when its caller is slow."""
    count, end_ms = map(int, prompt.split(" ", 2)[:2])
    due_ms = now_ms()
    for index in range(count):
        if (wait_ms := due_ms - now_ms()) > 0:
            await asyncio.sleep(wait_ms / 1000)
        is_last = index == count - 1 or now_ms() >= end_ms
        yield f"{index}:{round(due_ms * 1000)}{'.' if is_last else ','}"
        if is_last:
            return
        due_ms += GAP_MS * (0.5 + random.random())


class Answer:
    """Checks that the tokens of one answer arrive once and in order."""

    def __init__(self, on_token: Callable[[float], None]) -> None:
        self._on_token = on_token
        self._count = 0
        self._is_complete = False

    def add(self, token: str) -> None:
        index, due_us = token[:-1].split(":")
        if self._is_complete or int(index) != self._count:
            raise ValueError(f"got the token {token!r} after {self._count} tokens")
        self._count += 1
        self._is_complete = token[-1] == "."
        self._on_token(int(due_us) / 1000)

    def end(self) -> None:
        if not self._is_complete:
            raise ValueError(f"an answer was cut off after {self._count} tokens")
