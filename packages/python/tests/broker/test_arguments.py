import re
from datetime import timedelta

import pytest

from agenthub import Hub, RetryLater, task


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda hub: Hub(50051), "address must be valid Unicode text, not 50051"),
        (lambda hub: Hub(token=b"secret"), "token must be text, or a function that returns text, not bytes"),
        (lambda hub: Hub(tls="ca.pem"), "tls must be True, or the result of"),
        (lambda hub: Hub(durability="disk"), "durability must be memory, stored, replicated or synced"),
        (lambda hub: hub.publish(None), "mailbox must be valid Unicode text, not None"),
        (lambda hub: hub.publish("a", id=17), "id=17: expected valid Unicode text"),
        (lambda hub: hub.publish("a", priority=3), "priority=3: expected one of low, medium"),
        (lambda hub: hub.publish("a", max_attempts="3"), "max_attempts='3': expected an integer from 0 to"),
        (lambda hub: hub.publish("a", retain="yes"), "retain='yes': expected True or False"),
        (lambda hub: hub.publish("a", ttl_s=timedelta(1)), "ttl_s must be a number of seconds"),
        (lambda hub: hub.publish("a", backoff_s=-1), "backoff_s=-1: expected a duration that is not negative"),
        (lambda hub: hub.publish("a", repeat="@daily"), "expected a dict with the keys cron, time_zone"),
        (lambda hub: hub.publish("a", headers="x"), "expected a dict whose keys and values are text"),
        (lambda hub: hub.request("a", ttl=5), "ttl=5: unknown field; did you mean ttl_s?"),
        (lambda hub: hub.publish_batch(["a"]), "tasks must be a list of what `task(mailbox, payload)` returns"),
        (lambda hub: hub.publish_batch(task("a")), "tasks must be a list"),
        (lambda hub: hub.work("a", print, concurrency="4"), "concurrency must be an integer"),
        (lambda hub: hub.work("a", print, types="ocr"), "types must be a list of strings"),
        (lambda hub: hub.watch("a", types="ocr"), "types must be a list of strings"),
        (lambda hub: hub.results(7, print), "requester must be valid Unicode text"),
        (lambda hub: hub.cancel("a", 17), "task_id must be valid Unicode text"),
        (lambda hub: hub.answer("a", "b", "yes", question="1"), "question must be an integer"),
        (lambda hub: hub.get_task("a", 17), "task_id must be valid Unicode text"),
        (lambda hub: hub.list_tasks(page_size=-1), "page_size must be an integer from 0 to"),
        (lambda hub: hub.search(since_ms=1.5), "since_ms must be an integer"),
        (lambda hub: hub.list_agents(7), "prefix must be valid Unicode text"),
        (lambda hub: hub.close("5"), "grace_s must be a number of seconds"),
        (lambda hub: RetryLater("30"), "the delay of RetryLater must be a number of seconds"),
    ],
)
def test_an_argument_of_the_wrong_type_is_refused_with_its_name_and_the_expected_type(hub, call, message):
    with pytest.raises(TypeError, match=re.escape(message)) as raised:
        call(hub)
    assert isinstance(raised.value, ValueError)


async def think(task, job):
    pass


@pytest.mark.parametrize(
    ("call", "error", "message"),
    [
        (
            lambda hub: hub.work("a", lambda task: None),
            TypeError,
            "a handler is called with a task and a job: too many",
        ),
        (lambda hub: hub.work("a", think), RuntimeError, "an async handler runs on the event loop: call `work` in a"),
        (lambda hub: hub.work("reply:a", print), ValueError, "reply:a has no tasks: use `results`"),
        (lambda hub: hub.publish("a", {"since": timedelta(1)}), TypeError, "payload.since is not JSON-serializable"),
        (lambda hub: hub.request("a", keep_result=True), ValueError, "keep_result needs an explicit id"),
        (
            lambda hub: hub.request("a", repeat={"cron": "0 7 * * *"}),
            ValueError,
            "a task that repeats has many results",
        ),
        (lambda hub: hub.request("a", id=17), ValueError, "id=17: "),
        (lambda hub: hub.close() or hub.work("a", print), RuntimeError, "the session has ended"),
    ],
)
def test_a_call_that_can_not_work_raises_at_once(hub, call, error, message):
    with pytest.raises(error, match=re.escape(message)):
        call(hub)


def test_each_request_is_refused_while_the_results_of_its_agent_have_a_reader(hub):
    hub.results(hub._agent, print)
    for _ in range(2):
        with pytest.raises(ValueError, match="already has a reader, perhaps for requests: use another agent"):
            hub.request("a")
