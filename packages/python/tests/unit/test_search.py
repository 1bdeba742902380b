from contextlib import nullcontext
from types import SimpleNamespace

import grpc
import pytest

from agenthub import HistoryGap, HubError, SearchResults
from agenthub._connection import link
from agenthub.v1.broker_pb2 import SearchTasksRequest, SearchTasksResponse


def test_a_search_goes_past_an_empty_page_and_lists_each_gap_once():
    old, new = {"since_ms": 1, "until_ms": 2}, {"since_ms": 5, "until_ms": 6}
    pages = {
        # A gap that is still open grows from page to page.
        "": SearchTasksResponse(next_page_token="2", gaps=[{"since_ms": 5, "until_ms": 5}]),
        "2": SearchTasksResponse(records=[{"task": {"id": "a"}}], gaps=[new, old]),
    }
    hub = SimpleNamespace(call=lambda method, query, **options: pages[query.page_token])
    results = SearchResults(SimpleNamespace(link=hub), SearchTasksRequest())
    assert [record.task.id for record in results] == ["a"]
    assert results.gaps == [HistoryGap(1, 2), HistoryGap(5, 6)]


def test_a_search_adds_up_the_partly_searched_tasks_of_its_pages():
    pages = {
        "": SearchTasksResponse(next_page_token="2", partly_searched=2),
        "2": SearchTasksResponse(partly_searched=3),
    }
    hub = SimpleNamespace(call=lambda method, query, **options: pages[query.page_token])
    results = SearchResults(SimpleNamespace(link=hub), SearchTasksRequest(text="a", ignore_case=True))
    assert (list(results), results.partly_searched) == ([], 5)


class LinkWithoutIndexer:
    """Its broker refuses each search. Its time passes only in the pauses between the tries."""

    call = link.Link.call

    def __init__(self):
        self.now = 0
        self.broker = SimpleNamespace(SearchTasks=self.refuse)
        self.terminated = SimpleNamespace(wait=self.pause)
        self.check_process = lambda *_: None

    def calling(self, method, timeout_s):
        return nullcontext(method())

    def refuse(self, request, **options):
        metadata = grpc.aio.Metadata()
        raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, metadata, metadata, "no indexer is running")

    def pause(self, seconds):
        self.now += seconds


def test_a_search_reports_a_stopped_indexer_within_three_seconds(monkeypatch):
    hub = LinkWithoutIndexer()
    monkeypatch.setattr(link, "time", SimpleNamespace(monotonic=lambda: hub.now))
    with pytest.raises(HubError, match="no indexer is running"):
        list(SearchResults(SimpleNamespace(link=hub), SearchTasksRequest()))
    assert 0 < hub.now < 3
