"""Lookups of requests, with a session whose broker gives a fixed answer."""

import threading
from types import SimpleNamespace

import grpc

from agenthub import TaskFailedError
from agenthub._requests.request import OpenRequest
from agenthub._requests.requester import Pending, Requester
from agenthub._tasks.tracing import Span
from agenthub.v1 import broker_pb2, task_pb2


def test_the_creator_of_a_dead_task_waits_one_more_lookup_for_the_pushed_result():
    dead = broker_pb2.GetTaskResponse(
        task=broker_pb2.TaskView(state=broker_pb2.TASK_STATE_DEAD),
        result=task_pb2.Result(outcome=task_pb2.OUTCOME_FAILED),
    )
    broker = SimpleNamespace(GetTask=lambda *_, **__: dead)
    requester = Requester(
        SimpleNamespace(lock=threading.RLock(), link=SimpleNamespace(broker=broker, metadata=())),
        None,
        None,
        "planner",
        None,
        None,
    )
    request = OpenRequest()
    pending = Pending(("clerk", "a"), keep_result=True, requests={id(request): (request, Span())}, awaits_push=True)
    requester._look_up(pending)
    assert not request.done()
    requester._look_up(pending)
    assert isinstance(request.exception(0), TaskFailedError)


def test_a_missing_task_that_returns_and_ends_gets_a_new_grace_period():
    ended = broker_pb2.TaskView(state=broker_pb2.TASK_STATE_SUCCEEDED)
    found = iter([grpc.StatusCode.NOT_FOUND, ended, ended])
    session, warnings = SimpleNamespace(lock=threading.RLock(), link=None), SimpleNamespace(report=lambda *_: None)
    requester = Requester(session, None, None, "planner", warnings, None)
    requester._look_up = lambda _: next(found)
    request = OpenRequest()
    pending = Pending(("clerk", "a"), keep_result=False, requests={id(request): (request, Span())})
    requester._check(pending)
    requester._check(pending)
    assert not request.done()
    requester._check(pending)
    assert "its result is not kept" in str(request.exception(0))
