"""The support agent as `type:chat`. Run it in this folder: PYTHONPATH=../support python -m agenthub run agent:app"""

from pydantic_ai.ui.vercel_ai import VercelAIAdapter
from pydantic_ai.ui.vercel_ai.request_types import SubmitMessage
from with_pydantic_ai import app, support_agent

from agenthub import Task
from agenthub.chat import read_turn


@app.handler("type:chat")
async def chat(task: Task) -> str:
    """Answers a turn of the chat page."""
    turn = await read_turn(task)
    request = SubmitMessage.model_validate({"id": turn.chat_id, "messages": turn.ui_messages})
    adapter = VercelAIAdapter(support_agent, request)
    return (await support_agent.run(message_history=adapter.sanitize_messages(adapter.messages))).output
