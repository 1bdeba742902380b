"""Programs and pickles of releases 0.1.0 and 0.2.0 name the modules that those releases had."""

import importlib
import pickle

import pytest

import agenthub
from agenthub.v1 import task_pb2

# The public names, by the modules that have defined them in either release.
RELEASED = {
    "browse": "AgentInfo Listing SearchResults TaskInfo",
    "cards": "Card",
    "content": "Content",
    "controls": "Throttle",
    "errors": "HubError LargePayloadError PermanentError RetryLater Suspended TaskFailedError",
    "events": "AttemptEvent EndEvent InputEvent OutputEvent QuestionEvent StreamEvent",
    "futures": "Answer",
    "handling": "Job PermanentError RetryLater",
    "history": "HistoryGap TaskRecord",
    "hub": "Hub Request TaskFailedError",
    "job": "Job",
    "keys": "BusyPolicy",
    "messages": "Message Repeat TaskFields TaskParent task",
    "payload_reader": "PayloadReader",
    "publishing": "PublishAck",
    "questions": "InputAck",
    "request": "Request",
    "session": "Answer HubError",
    "stream": "Stream",
    "trees": "TaskTree TreeTask",
    "upload": "Upload",
    "watch": "Watch",
    "worker": "Worker",
}
TYPE_ALIASES = {
    "browse": "EndedState ListedState",
    "handling": "Handler",
    "questions": "OnQuestion",
    "request": "OnProgress",
    "schemas": "Schema",
    "session": "Tls Token",
    "settings": "Tls Token",
    "upload": "Source",
}


@pytest.mark.parametrize(("module", "names"), RELEASED.items())
def test_a_public_name_is_still_in_its_released_module(module, names):
    imported = importlib.import_module(f"agenthub.{module}")
    assert imported is getattr(agenthub, module)
    assert [getattr(imported, name) for name in names.split()] == [getattr(agenthub, name) for name in names.split()]


@pytest.mark.parametrize(("module", "names"), TYPE_ALIASES.items())
def test_a_type_alias_is_still_in_its_released_module(module, names):
    assert set(names.split()) <= vars(importlib.import_module(f"agenthub.{module}")).keys()


def test_a_pickle_of_a_release_can_be_loaded():
    pickled = pickle.dumps(agenthub.Message(task_pb2.Result(error="no idea")), protocol=0)
    released = pickled.replace(agenthub.Message.__module__.encode(), b"agenthub.messages")
    assert released != pickled
    assert pickle.loads(released).error == "no idea"
