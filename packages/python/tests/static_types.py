"""What type checkers accept and reject. `make check` runs mypy on this file, and fails for an unused `type: ignore`."""

from typing import assert_type

from agenthub import Answer, Hub, Job, Message, Outcome, Progress, PublishAck, Result, Task, TaskState


def each_call_gives_its_own_type(hub: Hub) -> None:
    hub.work("a", lambda task, job: task.outcome)  # type: ignore[attr-defined]
    hub.results("a", lambda result, job: assert_type(result, Result))
    request = hub.request("a", on_progress=lambda progress: assert_type(progress, Progress))
    assert_type(request.result().outcome, Outcome)
    assert_type(next(hub.watch("a")).state, TaskState)


def a_wrong_value_is_rejected(hub: Hub, result: Result) -> list[bool]:
    return [
        result.outcome == "succeeded",
        result.outcome == "success",  # type: ignore[comparison-overlap]
        next(hub.list_tasks()).state == "pending",  # type: ignore[comparison-overlap]
        next(hub.list_tasks()).waits_for == "worker",  # type: ignore[comparison-overlap]
        hub.cancel("a", "b").result() == "canceled",  # type: ignore[comparison-overlap]
    ]


def a_field_of_another_message_is_rejected(task: Task, result: Result, progress: Progress) -> list[object]:
    return [
        task.outcome,  # type: ignore[attr-defined]
        result.percent,  # type: ignore[attr-defined]
        progress.error,  # type: ignore[attr-defined]
    ]


def the_annotations_of_released_programs_are_accepted(hub: Hub) -> Answer[PublishAck]:
    def show(message: Message) -> None:
        print(message.task_id, message.text())

    def handle(task: Message, job: Job) -> str:
        return f"{task.id}: {task.text()}"

    hub.work("a", handle)
    hub.results("a", handle)
    show(hub.request("a", on_progress=show).result())
    return hub.publish("a")
