"""The worker of ../workers.ts, which shuts down as docs/reference/python.md describes for threads."""

import contextlib
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from parents import parent_in_threads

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


def with_steps(task, job):
    def reach(name):
        with Path(f"{task.text()}.{task.id}").open("a") as calls:
            calls.write(f"{name} ")
        while not Path(f"{task.text()}.{task.id}.{name}").exists():
            time.sleep(0.02)

    def call(name):
        job.step(name, lambda: reach(name))

    def tool():
        call("first")
        job.emit("text")
        call("second")

    reach("start")
    timeout_s = 0.7 * float(sys.argv[1]) if task.id == "limited" else None
    try:
        with ThreadPoolExecutor() as pool:
            for branch in [pool.submit(call, "beside"), pool.submit(job.step, "tool", tool, timeout_s=timeout_s)]:
                branch.result()
        call("last")
    except Exception:  # noqa: BLE001
        with contextlib.suppress(Exception):
            call("undo")
        return "undone"
    return "done"


hub = Hub()
signal.signal(signal.SIGTERM, lambda *_: hub.close(grace_s=float(sys.argv[1])))
if os.environ.get("STEPS"):
    # Unlike the other programs, this one closes only its worker with the grace period.
    worker = hub.work("jobs", with_steps, concurrency=10)
    signal.signal(signal.SIGTERM, lambda *_: (worker.close(float(sys.argv[1])), hub.close()))
elif os.environ.get("PARENTS"):
    hub.work("jobs", parent_in_threads, concurrency=10)
else:
    hub.work("jobs", handle, concurrency=2)
hub.wait()
