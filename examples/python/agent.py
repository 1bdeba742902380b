"""Two Python agents on AgentHub.

    examples/python/install.sh .venv
    .venv/bin/python examples/python/agent.py localhost:50051

`event_bus` needs only generated stubs. A task counts as delivered once it is written to a subscriber. `native` uses the
SDK: a worker holds a task until it settles it, and the task is redelivered if the worker dies.
"""

import sys
import threading
import uuid

import grpc
from google.protobuf import struct_pb2

from agenthub import Hub, Job, PermanentError, Task
from eventbus import eventbus_pb2, eventbus_pb2_grpc

DEADLINE_S = 20


def event_bus(channel: grpc.Channel) -> object:
    """`shouter` turns text into upper case for `editor`."""
    bus = eventbus_pb2_grpc.EventBusStub(channel)

    def shouter() -> None:
        request = eventbus_pb2.SubscribeToTasksRequest(agent_id="shouter", task_types=["shout"])
        for task in bus.SubscribeToTasks(request, timeout=DEADLINE_S):
            answer = struct_pb2.Struct()
            answer.update({"text": task.parameters["text"].upper()})
            result = eventbus_pb2.TaskResult(
                task_id=task.task_id,
                status=eventbus_pb2.TASK_STATUS_COMPLETED,
                result=answer,
                executor_agent_id="shouter",
            )
            bus.PublishTaskResult(eventbus_pb2.PublishTaskResultRequest(result=result))
            return

    worker = threading.Thread(target=shouter, daemon=True)
    worker.start()

    task_id = f"shout-{uuid.uuid4()}"
    parameters = struct_pb2.Struct()
    parameters.update({"text": "hello from python"})
    task = eventbus_pb2.TaskMessage(
        task_id=task_id,
        task_type="shout",
        parameters=parameters,
        requester_agent_id="editor",
        responder_agent_id="shouter",
        priority=eventbus_pb2.PRIORITY_HIGH,
    )
    # Acknowledged means durable: if there is no subscriber yet, the task waits.
    published = bus.PublishTask(eventbus_pb2.PublishTaskRequest(task=task), timeout=DEADLINE_S)
    assert published.success, published.error
    interest = eventbus_pb2.SubscribeToTaskResultsRequest(requester_agent_id="editor", task_ids=[task_id])
    result = next(bus.SubscribeToTaskResults(interest, timeout=DEADLINE_S))
    worker.join()
    return result.result["text"]


def native(address: str) -> object:
    """A worker with the capability `count-words` counts the words of a text for `author`."""

    def count(task: Task, job: Job) -> int:
        job.progress(50, "counting")
        try:
            return len(task.text().split())
        except UnicodeDecodeError as error:
            raise PermanentError(f"not a text: {error}") from error

    with Hub(address, "counter") as worker, Hub(address, "author") as author:
        worker.work("type:count-words", count)
        return author.request("type:count-words", "one two three four").result(timeout=DEADLINE_S).json()


def main() -> None:
    address = sys.argv[1] if len(sys.argv) > 1 else "localhost:50051"
    with grpc.insecure_channel(address) as channel:
        print("event bus:", event_bus(channel))
        print("native session:", native(address), "words")


if __name__ == "__main__":
    main()
