"""The support agent as `type:chat`. Run it in this folder: PYTHONPATH=../support python -m agenthub run agent:app"""

from pydantic_ai.ui.vercel_ai import VercelAIAdapter
from pydantic_ai.ui.vercel_ai.request_types import SubmitMessage
from with_pydantic_ai import app, support_agent

from agenthub import Task
from agenthub.chat import read_turn
from agenthub.frameworks import run_output

APPROVAL_FIELDS = "id", "approved", "reason"


@app.handler("type:chat")
async def chat(task: Task) -> str:
    """Answers a turn of the chat page."""
    turn = await read_turn(task)
    # Pydantic AI refuses an approval's other fields, such as `isAutomatic` after a clerk's decision.
    for part in (part for message in turn.ui_messages for part in message["parts"] if "approval" in part):
        part["approval"] = {key: value for key, value in part["approval"].items() if key in APPROVAL_FIELDS}
    request = SubmitMessage.model_validate({"id": turn.chat_id, "messages": turn.ui_messages})
    adapter = VercelAIAdapter(support_agent, request)
    with run_output("parts"):
        return (await support_agent.run(message_history=adapter.sanitize_messages(adapter.messages))).output
