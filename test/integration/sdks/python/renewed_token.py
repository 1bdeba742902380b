"""A worker that reads its token from a file, and whose handler waits until that token has been replaced."""

import sys
import threading
from pathlib import Path

from agenthub import Hub

address, token_file = sys.argv[1:]
renewed = threading.Event()
failures = iter([OSError("it is being replaced")])


def token():
    token = Path(token_file).read_text()
    if token == "the-current-token":
        for failure in failures:
            raise failure
        renewed.set()
    return token + "\n"


def think(task, job):
    job.progress(1)
    renewed.wait()
    return "thought"


hub = Hub(address, "thinker", token)
hub.work("type:think", think)
hub.wait()
