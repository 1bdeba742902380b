"""A Strands agent as an A2A 0.3 server, for `agenthub work --a2a`. Usage: server.py PORT"""

import sys

from model import model
from strands import Agent
from strands.multiagent.a2a import A2AServer


def poet(context_id: str) -> Agent:
    """The agent of one conversation."""
    return Agent(
        name="poet",
        description="Writes a short poem about any subject.",
        system_prompt="Answer with a poem of four lines about the subject of the message.",
        model=model,
        callback_handler=None,
    )


A2AServer(agent_factory=poet, port=int(sys.argv[1]), enable_a2a_compliant_streaming=True).serve()
