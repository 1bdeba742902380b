"""The worker of ../workers.ts, which shuts down as docs/reference/python.md describes for threads."""

import signal
import sys
import time
from pathlib import Path

from agenthub import Hub


def handle(task, job):
    job.emit("started ")
    while not Path(task.text()).exists():
        if task.id != "stubborn" and job.aborted.is_set():
            return None
        time.sleep(0.02)
    if task.id == "offline":
        return "started "
    answer = job.request("helper").result()
    job.emit(answer.text())
    return f"started {answer.text()}"


hub = Hub()
signal.signal(signal.SIGTERM, lambda *_: hub.close(grace_s=float(sys.argv[1])))
hub.work("jobs", handle, concurrency=2)
hub.wait()
