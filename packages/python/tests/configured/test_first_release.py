"""Needs a broker of release 0.1.0."""

import re

import pytest
from waiting import TIMEOUT_S

from agenthub import HubError, TaskFailedError

NEW_FEATURES = {
    "emit": lambda hub: hub.request("user", "emit").result(TIMEOUT_S),
    "save": lambda hub: hub.request("user", "save").result(TIMEOUT_S),
    "suspend": lambda hub: hub.request("user", "suspend").result(TIMEOUT_S),
    "on_question": lambda hub: hub.request("nobody", on_question=print).result(TIMEOUT_S),
    "retain": lambda hub: hub.publish("nobody", retain=True).result(TIMEOUT_S),
    "stream": lambda hub: list(hub.stream("nobody")),
    "events": lambda hub: list(hub.events("nobody", "a")),
    "answer": lambda hub: hub.answer("nobody", "a", "yes").result(TIMEOUT_S),
    "include_history": lambda hub: hub.get_task("nobody", "a", include_history=True).result(TIMEOUT_S),
    "search": lambda hub: list(hub.search()),
    "cards": lambda hub: list(hub.cards()),
    "get_card": lambda hub: hub.get_card("echo").result(TIMEOUT_S),
    "delete_card": lambda hub: hub.delete_card("echo").result(TIMEOUT_S),
    "erase": lambda hub: hub.erase(context_id="a").result(TIMEOUT_S),
}


def test_a_described_worker_works_without_its_card_and_warns_once(hub, caplog):
    hub.work("echo", lambda task, job: task.text(), description="Echoes.")
    assert hub.request("echo", "plain").result(TIMEOUT_S).text() == "plain"
    assert len(re.findall("working on echo without storing its card: .*upgrade the broker", caplog.text)) == 1


@pytest.mark.parametrize("feature", NEW_FEATURES)
def test_a_new_feature_says_to_upgrade_the_broker_and_publishes_nothing(hub, feature):
    hub.work("user", lambda task, job: getattr(job, task.text())("content"))
    with pytest.raises((HubError, TaskFailedError), match="(^|: )upgrade the broker$"):
        NEW_FEATURES[feature](hub)
    assert list(hub.list_tasks("nobody")) == []
