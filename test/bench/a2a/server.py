"""An agent on the server of a2a-sdk that answers with the text of the message. Usage: server.py PORT [SQLITE_FILE]"""

import sys

import uvicorn
import uvloop
from a2a import types
from a2a.helpers import new_task_from_user_message, new_text_part
from a2a.server.agent_execution import AgentExecutor
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.server.routes import create_jsonrpc_routes
from a2a.server.tasks import DatabaseTaskStore, InMemoryTaskStore, TaskUpdater
from sqlalchemy.ext.asyncio import create_async_engine
from starlette.applications import Starlette


class Echo(AgentExecutor):
    async def execute(self, context, event_queue):
        await event_queue.enqueue_event(new_task_from_user_message(context.message))
        updater = TaskUpdater(event_queue, context.task_id, context.context_id)
        await updater.add_artifact([new_text_part(context.get_user_input())])
        await updater.complete()

    async def cancel(self, context, event_queue):
        raise types.UnsupportedOperationError


async def main(port, database=None):
    store = InMemoryTaskStore()
    if database:
        # With the default of five seconds, writers that wait for the lock can fail under load.
        store = DatabaseTaskStore(create_async_engine(f"sqlite+aiosqlite:///{database}", connect_args={"timeout": 60}))
        await store.initialize()
    handler = DefaultRequestHandler(Echo(), store, types.AgentCard(name="echo"))
    app = Starlette(routes=create_jsonrpc_routes(handler, "/"))
    await uvicorn.Server(uvicorn.Config(app, host="127.0.0.1", port=int(port), log_level="warning")).serve()


uvloop.run(main(*sys.argv[1:]))
