"""The chat's relay at approvals with answerers, without a web framework."""

import asyncio

from waiting import TIMEOUT_S

from agenthub.chat._relay import Reading, relay
from agenthub.chat._tasks import ChatTasks
from agenthub.chat._text_reply import TextReply


def approval(tool):
    return {"type": "tool-approval", "tool": tool, "toolCallId": "1", "arguments": {}}


def test_the_user_answers_their_own_approval_and_waits_for_the_clerk(hub, mailbox):
    users, chunks = [], []

    def handler(task, job):
        users.append(job.ask(approval("mail"), answer=object, answerers=["loopback"], with_sender=True).on_behalf_of)
        job.ask(approval("refund"), answer=object, answerers=["group:clerks"])

    async def write(more):
        chunks.extend(more)
        if any(each.get("messageMetadata") == {"state": "waiting"} for each in more):
            await hub.cancel(mailbox, "turn")

    hub.work(mailbox, handler)
    hub.publish(mailbox, id="turn", retain=True).result(TIMEOUT_S)
    number = next(event.number for event in hub.events(mailbox, "turn") if event.kind == "question")
    reading = Reading("turn", {number: True}, user="ann")
    asyncio.run(asyncio.wait_for(relay(ChatTasks(hub, mailbox), reading, TextReply("turn", str), write), TIMEOUT_S))
    assert users == ["ann"]
    assert {each["toolName"] for each in chunks if "toolName" in each} == {"mail"}
