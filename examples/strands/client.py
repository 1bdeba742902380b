"""A Strands agent that uses a mailbox as a tool, over A2A 0.3. Usage: client.py AGENT_URL QUESTION"""

import sys

from model import model
from strands import Agent, tool
from strands.agent.a2a_agent import A2AAgent

url, question = sys.argv[1:]

counter = A2AAgent(url)


@tool
async def count_words(request: str) -> str:
    """Counts the words of a text. Send only the text."""
    return str(await counter.invoke_async(request))


assistant = Agent(model=model, tools=[count_words], callback_handler=None)

print(assistant(question))
