"""See step-worker.ts."""

import os
import sys
import threading
from functools import partial

from agenthub import Hub

released = threading.Event()


def step(task, name):
    os.write(1, f"{task.id} {name}\n".encode())
    if name == "long":
        released.wait()


def handle(task, job):
    for name in ("first", "long", "last"):
        job.step(name, partial(step, task, name))
    return "kept"


hub = Hub(sys.argv[1])
for mailbox in sys.argv[2:]:
    hub.work(mailbox, handle)
sys.stdin.read()
released.set()
threading.Event().wait()
