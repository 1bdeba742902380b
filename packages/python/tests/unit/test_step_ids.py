"""The ids of steps, against the vectors that all SDKs share."""

import json
from pathlib import Path

import pytest

from agenthub import Content, PermanentError, task
from agenthub._steps.ids import MAX_DEPTH, StepIds, idempotency_key, retry_id
from agenthub._workers.subtask_ids import SubtaskIds
from agenthub.v1 import task_pb2
from agenthub.v1.session_pb2 import Delivery

VECTORS = json.loads((Path(__file__).parents[4] / "test/conformance/sdk/step-ids.json").read_bytes())
TASK = {"to": VECTORS["task"]["mailbox"], "id": VECTORS["task"]["taskId"]}
ACCEPTED_AT_MS = VECTORS["task"]["acceptedAtMs"]


def id_of(ids, call):
    match call["call"]:
        case "step":
            return ids.step(call["name"], call.get("key", ""))
        case "sleep":
            return ids.sleep(call.get("key", ""))
        case "receive":
            return ids.receive(call["name"])
        case "take" | "request" | "publish":
            return ids.next(call["call"], call["name"])
    asked = call["question"]
    return ids.ask(Content(task_pb2.Content(**{"data": bytes.fromhex(asked["hex"])} if "hex" in asked else asked)))


@pytest.mark.parametrize("scope", VECTORS["scopes"] + VECTORS["version2"]["scopes"], ids=lambda scope: scope["outer"])
def test_steps_and_waits_have_the_shared_ids(scope):
    ids = StepIds(scope["outer"])
    assert [id_of(ids, call) for call in scope["calls"]] == [call["id"] for call in scope["calls"]]


def test_an_idempotency_key_is_the_same_after_a_replay():
    first = Delivery(task=TASK, accepted_at_ms=ACCEPTED_AT_MS)
    replayed = Delivery(task=TASK | {"continuation": {"first_accepted_at_ms": ACCEPTED_AT_MS}}, accepted_at_ms=1)
    for vector in VECTORS["idempotencyKeys"]:
        assert [idempotency_key(each, vector["step"]) for each in (first, replayed)] == [vector["key"]] * 2


def test_each_step_has_its_own_sub_tasks():
    ids = SubtaskIds(Delivery(task=TASK, accepted_at_ms=ACCEPTED_AT_MS))
    for scope in VECTORS["subtasks"]:
        for call in scope["calls"]:
            child = task(call["to"], call["payload"], type=call["type"])
            assert ids.next(child, call["key"], scope["step"]) == call["id"]


def test_a_key_is_used_once_for_each_name():
    ids = StepIds()
    assert ids.step("a", "k") != ids.step("b", "k")
    with pytest.raises(PermanentError, match="the step 'a' is called twice with the key 'k'"):
        ids.step("a", "k")


def test_the_depth_is_limited():
    outer = ""
    for _ in range(MAX_DEPTH):
        outer = StepIds(outer).step("a", "")
    with pytest.raises(PermanentError, match="nest fewer steps"):
        StepIds(outer).step("a", "")


def test_delays_keys_and_cleanups_have_the_shared_ids_of_version_2():
    vectors, delivery = VECTORS["version2"], Delivery(task=TASK, accepted_at_ms=ACCEPTED_AT_MS)
    for each in vectors["retries"]:
        assert retry_id(each["step"], each["failures"]) == each["id"]
    for each in vectors["idempotencyKeys"]:
        assert idempotency_key(delivery, each["step"], each["namespace"]) == each["key"]
    ids = SubtaskIds(delivery)
    for scope in vectors["cleanups"]:
        for call in scope["calls"]:
            child = task(call["to"], call["payload"], type=call["type"])
            assert ids.next(child, call["key"], scope["step"]) != call["id"]
            child.parent.cleanup_on.append(task_pb2.OUTCOME_FAILED)
            assert ids.next(child, call["key"], scope["step"]) == call["id"]
