"""Long-lived agents under the default limits. test/e2e/long-runs.test.ts runs these tests."""

import asyncio

from replaying import Effects

from agenthub import Hub


def test_an_agent_replies_once_to_each_of_1000_messages(hub, mailbox):
    effects, sent = Effects(), 0

    def agent(task, job):
        messages = (job.receive("message", answer=int) for _ in range(1000))
        return [job.step("reply", effects.does(each, -each)) for each in messages]

    hub.work(mailbox, agent)
    stream = hub.stream(mailbox)
    for event in stream:
        if event.kind == "question" and len(effects) == sent < 1000:
            for number in range(sent, sent := sent + 10):
                hub.answer(mailbox, stream.id, number, name="message").result()

    assert stream.result.json() == [-each for each in range(1000)]
    assert effects == dict.fromkeys(range(1000), 1)


def test_a_parent_keeps_the_results_of_5000_subtasks_over_a_sleep(address, mailbox):
    effects = Effects()

    async def child(task, job):
        return effects.does(task.json(), -task.json())()

    async def parent(task, job):
        results = await asyncio.gather(*(job.request(f"{mailbox}-child", each) for each in range(5000)))
        await job.sleep(0.001)
        return [each.json() for each in results]

    async def main():
        async with Hub(address) as hub:
            hub.work(f"{mailbox}-child", child, 100)
            hub.work(mailbox, parent)
            return (await hub.request(mailbox)).json()

    assert asyncio.run(main()) == [-each for each in range(5000)]
    assert effects == dict.fromkeys(range(5000), 1)
