"""A chat with Pydantic AI behind uvicorn, as in examples/chat: stack.py {direct PORT | route PORT BROKER | work BROKER}"""

import sys
from collections.abc import AsyncIterator

import uvicorn
import uvloop
from fastapi import FastAPI, Request, Response
from pydantic_ai import Agent, ModelMessage
from pydantic_ai.models.function import AgentInfo, FunctionModel
from pydantic_ai.ui.vercel_ai import VercelAIAdapter
from pydantic_ai.ui.vercel_ai.request_types import SubmitMessage
from tokens import MAILBOX, model

from agenthub import App, Hub, Task
from agenthub.chat import ChatRoute, read_turn
from agenthub.frameworks.pydantic_ai import AgentHubDurability

CONCURRENCY = 1000


def stream_answer(messages: list[ModelMessage], _info: AgentInfo) -> AsyncIterator[str]:
    return model(messages[-1].parts[-1].content)


MODEL = FunctionModel(stream_function=stream_answer)


def direct(port: str) -> None:
    """Runs the agent in the web server, without AgentHub."""
    api, agent = FastAPI(), Agent(MODEL)

    @api.post("/api/chat/")
    async def chat(request: Request) -> Response:
        return await VercelAIAdapter.dispatch_request(request, agent=agent)

    serve(api, port)


def route(port: str, address: str) -> None:
    """Serves the chats, whose turns are tasks."""
    app = App(address=address)
    api = FastAPI(lifespan=app.lifespan)
    api.mount("/api/chat", ChatRoute(app, MAILBOX, user=lambda scope: "user", parts=True))
    serve(api, port)


def work(address: str) -> None:
    """Runs the agent for those tasks."""
    agent = Agent(MODEL, capabilities=[AgentHubDurability(output="parts")])

    async def chat(task: Task, _job: object) -> str:
        turn = await read_turn(task)
        request = SubmitMessage.model_validate({"id": turn.chat_id, "messages": turn.ui_messages})
        adapter = VercelAIAdapter(agent, request)
        return (await agent.run(message_history=adapter.sanitize_messages(adapter.messages))).output

    async def run() -> None:
        async with Hub(address) as hub:
            hub.work(MAILBOX, chat, concurrency=CONCURRENCY)
            print("ready", flush=True)
            await hub.wait_closed()

    uvloop.run(run())


def serve(api: FastAPI, port: str) -> None:
    class Server(uvicorn.Server):
        async def startup(self, sockets: None = None) -> None:
            await super().startup(sockets)
            print("ready", flush=True)

    Server(uvicorn.Config(api, port=int(port), log_level="warning")).run()


{"direct": direct, "route": route, "work": work}[sys.argv[1]](*sys.argv[2:])
