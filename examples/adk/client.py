"""An ADK agent that uses a mailbox as a tool. Usage: client.py AGENT_URL QUESTION"""

import asyncio
import sys

from google.adk import Agent
from google.adk.agents.remote_a2a_agent import RemoteA2aAgent
from google.adk.runners import InMemoryRunner
from google.adk.tools.agent_tool import AgentTool
from model import model

url, question = sys.argv[1:]

counter = RemoteA2aAgent(
    name="count_words",
    description="Counts the words of a text. Send only the text.",
    agent_card=f"{url.rstrip('/')}/.well-known/agent-card.json",
)
assistant = Agent(name="assistant", model=model, tools=[AgentTool(counter)])

asyncio.run(InMemoryRunner(assistant).run_debug(question))
