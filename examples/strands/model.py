"""The model of both agents: LLM_MODEL at the OpenAI-compatible API LLM_URL."""

import os
import sys

from strands.models.openai import OpenAIModel

if not (os.environ.get("LLM_URL") and os.environ.get("LLM_MODEL")):
    sys.exit("Set LLM_URL to an OpenAI-compatible API, and LLM_MODEL to the name of a model.")

model = OpenAIModel(
    model_id=os.environ["LLM_MODEL"],
    # The client requires a key, although local servers ignore it.
    client_args={"base_url": os.environ["LLM_URL"], "api_key": os.environ.get("LLM_KEY") or "none"},
)
