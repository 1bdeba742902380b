"""main_job.py ADDRESS: uses the Python SDK as a program written for release 0.1.0 does, and prints what happens."""

import queue
import sys
import threading

from agenthub import Hub, Job, Message, PermanentError, RetryLater, TaskFailedError, task

TIMEOUT_S = 120
started = threading.Event()
aborted = threading.Event()
busy = iter([True])
executions: list[str] = []
collected: queue.Queue[str] = queue.Queue()


def work(received: Message, job: Job) -> object:
    match received.text():
        case "busy" if next(busy, False):
            raise RetryLater(0.01)
        case "flaky" if job.attempt == 1:
            raise ConnectionError("try again")
        case "invalid":
            raise PermanentError("invalid input")
        case "endless":
            started.set()
            job.aborted.wait(TIMEOUT_S)
            aborted.set()
        case "once":
            executions.append("once")
    job.progress(50, "working")
    return f"{received.text()} in attempt {job.attempt}"


with Hub(sys.argv[1], agent="clerk") as hub:
    hub.work("type:file", work)
    for payload in "plain", "busy", "flaky":
        print(hub.request("type:file", payload, backoff_s=0.01).result(TIMEOUT_S).text())

    try:
        hub.request("type:file", "invalid").result(TIMEOUT_S)
    except TaskFailedError as error:
        print("failed:", error.result.error)

    for _ in range(2):
        print(hub.request("type:file", "once", id="kept", keep_result=True).result(TIMEOUT_S).text())
    print("executions:", len(executions))

    hub.results("collector", lambda result, _: collected.put(result.text()))
    hub.publish_batch([task("type:file", payload, requester="collector") for payload in "ab"]).result(TIMEOUT_S)
    print(*sorted(collected.get(timeout=TIMEOUT_S) for _ in "ab"), sep="\n")

    hub.publish("type:file", "endless", id="endless").result(TIMEOUT_S)
    started.wait(TIMEOUT_S)
    print(hub.cancel("type:file", "endless").result(TIMEOUT_S))
    print("aborted" if aborted.wait(TIMEOUT_S) else "still running")
