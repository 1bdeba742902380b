"""AgentHub: a turn is a task, which emits its tokens inside a step."""

from collections.abc import Callable

from chats import serve_loads
from tokens import MAILBOX, model

from agenthub import Hub, Job, Task

CONCURRENCY = 10_000
PLAIN_MAILBOX = "type:plain"
# The result of a plain request is the beginning of its prompt, about as long as a token.
RESULT_LENGTH = 16


async def work(address: str) -> None:
    async def answer(task: Task, job: Job) -> None:
        async def call_model() -> None:
            async for token in model(task.text()):
                await job.emit(token)

        await job.step("model", call_model)

    async def answer_plainly(task: Task, _job: Job) -> str:
        return task.text()[:RESULT_LENGTH]

    async with Hub(address) as hub:
        hub.work(PLAIN_MAILBOX, answer_plainly, concurrency=CONCURRENCY)
        hub.work(MAILBOX, answer, concurrency=CONCURRENCY)
        print("ready", flush=True)
        await hub.wait_closed()


async def read(address: str) -> None:
    async def ask(prompt: str, on_token: Callable[[str], None]) -> None:
        async for event in hub.stream(MAILBOX, prompt):
            if event.kind == "output":
                on_token(event.content.text())

    async def request(prompt: str) -> None:
        if (result := (await hub.request(PLAIN_MAILBOX, prompt)).text()) != prompt[:RESULT_LENGTH]:
            raise ValueError(f"a request has got the result {result!r}")

    async with Hub(address) as hub:
        await serve_loads(ask, request)
