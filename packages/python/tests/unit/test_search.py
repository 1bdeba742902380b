from types import SimpleNamespace

from agenthub import HistoryGap, SearchResults
from agenthub.v1.broker_pb2 import SearchTasksRequest, SearchTasksResponse


def test_a_search_goes_past_an_empty_page_and_lists_each_gap_once():
    old, new = {"since_ms": 1, "until_ms": 2}, {"since_ms": 5, "until_ms": 6}
    pages = {
        "": SearchTasksResponse(next_page_token="2", gaps=[new]),
        "2": SearchTasksResponse(records=[{"task": {"id": "a"}}], gaps=[new, old]),
    }
    session = SimpleNamespace(_call=lambda method, query, feature: pages[query.page_token])
    results = SearchResults(session, SearchTasksRequest())
    assert [record.task.id for record in results] == ["a"]
    assert results.gaps == [HistoryGap(1, 2), HistoryGap(5, 6)]
