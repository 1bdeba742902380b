"""The model of both agents: LLM_MODEL at the OpenAI-compatible API LLM_URL."""

import os
import sys

from google.adk.integrations.openai import OpenAILlm

if not (os.environ.get("LLM_URL") and os.environ.get("LLM_MODEL")):
    sys.exit("Set LLM_URL to an OpenAI-compatible API, and LLM_MODEL to the name of a model.")

model = OpenAILlm(
    model=os.environ["LLM_MODEL"],
    base_url=os.environ["LLM_URL"],
    # The client requires a key, although local servers ignore it.
    api_key=os.environ.get("LLM_KEY") or "none",
)
