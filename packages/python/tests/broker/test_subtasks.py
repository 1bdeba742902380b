"""The identity, cancellation, limits and tree of sub-tasks."""

import asyncio
import queue

import grpc
import pytest
from waiting import TIMEOUT_S, until

from agenthub import HubError


def test_a_child_knows_its_parent_and_inherits_conversation_and_priority(hub, mailbox):
    tasks = []

    def handler(task, job):
        tasks.append(task)
        if len(tasks) < 3:
            job.request(mailbox).result()

    hub.work(mailbox, handler)
    hub.request(mailbox, id="root", context_id="chat", priority="high", budget=9).result(TIMEOUT_S)
    root, child, grandchild = tasks
    assert (root.parent, root.budget) == (None, 9)
    assert (grandchild.context_id, grandchild.priority) == ("chat", "high")
    parent = grandchild.parent
    assert (parent.mailbox, parent.id, parent.detached) == (mailbox, child.id, False)
    assert (parent.root_mailbox, parent.root_id, parent.depth) == (mailbox, "root", 2)


def test_a_retried_parent_gets_the_results_of_finished_children_in_another_order(hub, mailbox):
    child, runs = f"{mailbox}-child", []

    def shout(task, job):
        runs.append(task.text())
        return task.text().upper()

    def handler(task, job):
        words = "ab" if job.attempt == 1 else "ba"
        results = [job.request(child, word).result().text() for word in words]
        results.append(job.request(child, f"attempt {job.attempt}", key="last").result().text())
        if job.attempt == 1:
            raise RuntimeError("crashed")
        return results

    hub.work(child, shout)
    hub.work(mailbox, handler)
    assert hub.request(mailbox, backoff_s=0.001).result(TIMEOUT_S).json() == ["B", "A", "ATTEMPT 1"]
    assert runs == ["a", "b", "attempt 1"]


def test_equal_requests_are_separate_children_unless_they_share_a_key(hub, mailbox):
    async def handler(task, job):
        requests = [job.request(f"{mailbox}-child", "same", key=key) for key in ("", "", "k", "k")]
        return [result.text() for result in await asyncio.gather(*requests)]

    async def main():
        hub.work(f"{mailbox}-child", lambda task, job: task.id)
        hub.work(mailbox, handler)
        return await hub.request(mailbox)

    first, second, keyed, again = asyncio.run(asyncio.wait_for(main(), TIMEOUT_S)).json()
    assert len({first, second, keyed}) == 3
    assert keyed == again


def test_a_request_gets_the_kept_result_of_a_published_child(hub, mailbox):
    child, requesters = f"{mailbox}-child", {}

    def echo(task, job):
        requesters[task.text()] = task.requester
        return task.text()

    def handler(task, job):
        job.publish(child, "unread")
        job.publish(child, "published", key="early", keep_result=True).result()
        until(lambda: len(requesters) == 2)
        return job.request(child, key="early").result().text()

    hub.work(child, echo)
    hub.work(mailbox, handler)
    assert hub.request(mailbox, max_attempts=1).result(TIMEOUT_S).text() == "published"
    assert requesters["unread"] == ""


def test_a_request_passes_on_the_questions_of_its_child(hub, mailbox):
    hub.work(f"{mailbox}-child", lambda task, job: job.inputs[0].text() if job.inputs else job.suspend("Sure?"))
    hub.work(mailbox, lambda task, job: job.request(f"{mailbox}-child", on_question=lambda _: "yes").result().text())
    assert hub.request(mailbox).result(TIMEOUT_S).text() == "yes"


def test_cancelling_the_root_aborts_a_running_grandchild(hub, mailbox):
    leaves = queue.Queue()

    def handler(task, job):
        if task.json():
            return job.request(mailbox, task.json() - 1).result().json()
        leaves.put(job)
        return job.aborted.wait(TIMEOUT_S)

    hub.work(mailbox, handler, concurrency=1)
    root = hub.request(mailbox, 2)
    grandchild = leaves.get(timeout=TIMEOUT_S)
    root.cancel()
    assert grandchild.aborted.wait(TIMEOUT_S)
    until(lambda: not list(hub.list_tasks(mailbox)))


@pytest.mark.parametrize("is_async", [False, True])
def test_a_published_child_outlives_the_success_of_its_parent(hub, mailbox, is_async):
    acks = []

    def handler(task, job):
        acks.append(job.publish(f"{mailbox}-attached"))
        acks.append(job.publish(f"{mailbox}-detached", detached=True))

    async def async_handler(task, job):
        handler(task, job)

    async def main():
        hub.work(mailbox, async_handler if is_async else handler)
        await hub.request(mailbox)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))
    assert [ack.result(0).duplicate for ack in acks] == [False, False]
    for name in "attached", "detached":
        [survivor] = hub.list_tasks(f"{mailbox}-{name}")
        assert (survivor.state, survivor.requester) == ("queued", "")


def test_a_child_above_the_remaining_budget_is_refused(hub, mailbox):
    def handler(task, job):
        job.request(f"{mailbox}-child", cost=10).result()
        error = job.request(f"{mailbox}-child", cost=40).exception()
        return [error.code == grpc.StatusCode.RESOURCE_EXHAUSTED, error.limit]

    hub.work(f"{mailbox}-child", lambda task, job: job.report_cost(70))
    hub.work(mailbox, handler)
    assert hub.request(mailbox, budget=100, max_attempts=1).result(TIMEOUT_S).json() == [True, "task.budget"]


def test_a_runaway_recursion_ends_at_the_depth_limit(hub, mailbox):
    def handler(task, job):
        try:
            return job.request(mailbox).result().text()
        except HubError as error:
            return error.limit

    hub.work(mailbox, handler, concurrency=1)
    assert hub.request(mailbox).result(TIMEOUT_S).text() == "limits.treeDepth"


def test_a_task_tree_has_the_states_and_cost_of_all_descendants(hub, mailbox):
    def handler(task, job):
        job.request(f"{mailbox}-done", cost=10).result()
        job.request(f"{mailbox}-idle", cost=5).result()

    hub.work(f"{mailbox}-done", lambda task, job: job.report_cost(7))
    hub.work(mailbox, handler)
    root = hub.request(mailbox, id="root", budget=100)
    until(lambda: list(hub.list_tasks(f"{mailbox}-idle")))
    until(lambda: hub.task_tree(mailbox, "root").result(TIMEOUT_S).tasks[0].waits_for == "subtasks")
    tree = hub.task_tree(mailbox, "root").result(TIMEOUT_S)
    root.cancel()
    assert [(each.depth, each.state, each.waits_for, each.cost_reported, each.total_cost) for each in tree.tasks] == [
        (0, "running", "subtasks", False, 12),
        (1, "succeeded", None, True, 7),
        (1, "queued", "no_worker", False, 5),
    ]
    assert tree.budget == 100
    assert hub.task_tree(mailbox, "unknown").result(TIMEOUT_S) is None


def test_a_job_takes_no_sub_tasks_after_its_handler_has_returned(hub, mailbox):
    jobs = []
    hub.work(mailbox, lambda task, job: jobs.append(job))
    hub.request(mailbox).result(TIMEOUT_S)
    with pytest.raises(RuntimeError, match=r"is called after the handler of task \w+ has ended"):
        jobs[0].request(mailbox)
