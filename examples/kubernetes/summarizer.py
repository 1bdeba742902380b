"""An agent for Kubernetes that finishes its task before it stops. docs/operating/autoscaling.md deploys it."""

import os
import time
from collections.abc import Iterator

from agenthub import App, Job

MODEL_S = float(os.environ.get("MODEL_SECONDS", "30"))

# The address and the token file come from the environment.
app = App()


def call_model(text: str) -> Iterator[str]:
    """Simulates a slow model, which streams the first sentence of the text. Replace it with yours."""
    words = text.split(".")[0].split()
    for word in words:
        yield f"{word} "
        time.sleep(MODEL_S / len(words))


@app.handler("type:summarize", concurrency=1)
def summarize(text: str, job: Job) -> str:
    """Summarizes a text."""
    summary = ""
    for chunk in call_model(text):
        job.emit(chunk)
        summary += chunk
    return summary.strip()
