"""An agent for Kubernetes that finishes its task before it stops. docs/operating/autoscaling.md deploys it."""

import os
import signal
import socket
import time
from collections.abc import Iterator

from agenthub import Hub, Job, Task

# Longer than the longest task, and shorter than the pod's terminationGracePeriodSeconds.
GRACE_S = 570
MODEL_S = float(os.environ.get("MODEL_SECONDS", "30"))


def call_model(text: str) -> Iterator[str]:
    """Simulates a slow model, which streams the first sentence of the text. Replace it with yours."""
    words = text.split(".")[0].split()
    for word in words:
        yield f"{word} "
        time.sleep(MODEL_S / len(words))


def summarize(task: Task, job: Job) -> str:
    """Streams the summary, and returns all of it as the result."""
    summary = ""
    for chunk in call_model(task.text()):
        job.emit(chunk)
        summary += chunk
    return summary.strip()


# The address and the token file come from the environment. The host name is the name of the pod.
hub = Hub(agent=socket.gethostname())
signal.signal(signal.SIGTERM, lambda *_: hub.close(grace_s=GRACE_S))
hub.work("type:summarize", summarize, concurrency=1, description="Summarizes a text.")
print("The agent has started.", flush=True)
hub.wait()
