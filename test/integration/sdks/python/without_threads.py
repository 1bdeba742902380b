"""A worker that can't start a thread for its handler."""

import sys
import threading

from agenthub import Hub


def exhausted(thread):
    raise RuntimeError("can't start new thread")


hub = Hub(sys.argv[1], "exhausted")
hub.publish("somebody").result()
threading.Thread.start = exhausted
hub.work("type:think", lambda task, job: task.payload)
hub.wait()
