"""A Python worker that follows the orders in its tasks, for test/integration/sdks/python.test.ts."""

import sys
import threading
import time

from agenthub import Hub, task

hub = Hub(sys.argv[1], "patient")
told_to_end = threading.Event()
printing = threading.Lock()


def report(line):
    # `print` writes the text and the newline separately, and handlers run in several threads.
    with printing:
        print(line, flush=True)


def handle(received, job):
    order = received.text()
    report(order)
    connection = hub._link.incarnation
    job.progress(1, "begun")
    if order == "outlast the connection":
        with hub._link.lock:
            hub._link.lock.wait_for(lambda: hub._link.incarnation > connection and hub._link.welcomed)
    if order == "fail once" and job.attempt == 1:
        raise KeyError("out of luck")
    if order == "exit once" and job.attempt == 1:
        sys.exit("out of order")
    if order == "publish one message twice":
        note = task("notebook")
        for text in b"one", b"two":
            note.id, note.payload = "", text
            ack = hub.publish_batch([note])
            ack.cancel()
            ack.result(timeout=20)
    if order.startswith("answer with"):
        return b"x" * int(order.split()[2])
    if order == "say too much":
        job.progress(2, data=b"x" * 200_000)
        refusal = hub.publish("notebook", b"x" * 200_000).exception(timeout=20)
        hub.publish("notebook").result(timeout=20)
        return f"{refusal}; connections: {hub._link.incarnation}"
    if order == "wait for the end":
        job.aborted.wait()
        report("aborted")
    if order == "hang":
        threading.Event().wait()
    if order == "publish":
        acks = []
        for number in range(300):
            acks.append(hub.publish("notebook", str(number)))
            time.sleep(0.002)
        for ack in acks:
            ack.result(timeout=20)
    if order == "end":
        told_to_end.set()
    return f"{order}: done"


hub.work("patient", handle)
told_to_end.wait()
hub.close(grace_s=0.5)
