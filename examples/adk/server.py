"""An ADK agent as an A2A server, for `agenthub work --a2a`. Usage: server.py PORT"""

import sys

import uvicorn
from google.adk import Agent
from google.adk.a2a.utils.agent_to_a2a import to_a2a
from model import model

poet = Agent(
    name="poet",
    description="Writes a short poem about any subject.",
    instruction="Answer with a poem of four lines about the subject of the message.",
    model=model,
)

port = int(sys.argv[1])
uvicorn.run(to_a2a(poet, host="127.0.0.1", port=port), host="127.0.0.1", port=port)
