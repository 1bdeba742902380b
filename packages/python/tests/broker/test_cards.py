import asyncio
import sys
import threading
from functools import partial

import grpc
import pytest
from waiting import TIMEOUT_S, round_trip, state_of, until

from agenthub import Card, Hub, HubError
from agenthub._queries import cards
from agenthub.v1 import registry_pb2


def echo(task, job):
    return task.text()


def card_of(hub, mailbox):
    return hub.get_card(mailbox).result(TIMEOUT_S)


@pytest.fixture
def first_put(monkeypatch):
    """Delays the first card on its way to the broker, until the event is set."""
    released, put_card = threading.Event(), cards.put_card

    def delayed(link, mailbox, card):
        if card.description == "first":
            assert released.wait(TIMEOUT_S)
        put_card(link, mailbox, card)

    monkeypatch.setattr(cards, "put_card", delayed)
    return released


def test_a_card_outlives_its_worker_and_shows_the_backlog(hub, mailbox):
    schema = {"type": "string", "title": "Größe"}
    worker = hub.work(mailbox, echo, description="Echoes.", examples=["hi"], tags=["text"], input=schema, output={})
    assert hub.request(mailbox, "not JSON").result(TIMEOUT_S).text() == "not JSON"
    online = card_of(hub, mailbox)
    assert (online.online, online.workers) == (True, 1)
    assert online.updated_at_ms > 0
    worker.close()
    until(lambda: not card_of(hub, mailbox).online)
    hub.publish(mailbox).result(TIMEOUT_S)
    expected = Card(mailbox, "Echoes.", ("hi",), ("text",), schema, {}, online.updated_at_ms, False, 0, 1, 0, 0)
    assert card_of(hub, mailbox) == expected


def test_a_card_counts_running_and_suspended_tasks(hub, mailbox):
    finish = threading.Event()
    hub.work(mailbox, lambda task, job: finish.wait(TIMEOUT_S) if task.id == "a" else job.suspend("?"), tags=[])
    for name, state in ("a", "running"), ("b", "suspended"), ("c", "suspended"):
        hub.publish(mailbox, id=name)
        until(lambda name=name, state=state: state_of(hub, mailbox, name) == state)
    card = card_of(hub, mailbox)
    finish.set()
    assert (card.queued, card.running, card.suspended, card.input_schema) == (0, 1, 2, None)


def test_a_worker_without_options_neither_creates_nor_changes_a_card(hub, other, mailbox):
    hub.work(mailbox, echo)
    assert card_of(hub, mailbox) is None
    other.work(mailbox, echo, description="Echoes.")
    hub.work(mailbox, echo)
    assert card_of(hub, mailbox).description == "Echoes."


def test_an_a2a_card_alone_describes_a_worker_even_if_it_is_empty(hub, mailbox):
    for a2a_card in {}, {"skills": [{"id": "größe"}]}:
        hub.work(mailbox, echo, a2a_card=a2a_card)
        assert card_of(hub, mailbox).a2a_card == a2a_card
    with pytest.raises(TypeError, match="a2a_card must be a dict"):
        hub.work(mailbox, echo, a2a_card="{}")


def test_delete_card_says_whether_there_was_a_card(hub, mailbox):
    hub.work(mailbox, echo, description="Echoes.")
    assert [hub.delete_card(mailbox).result(TIMEOUT_S) for _ in range(2)] == [True, False]
    assert card_of(hub, mailbox) is None


def test_cards_reads_all_pages_of_a_prefix_with_and_without_asyncio(hub, mailbox):
    for suffix in "-c", "-a", "-b", "x":
        hub.work(mailbox + suffix, echo, description=suffix)

    async def listed():
        return [card.description async for card in hub.cards(f"{mailbox}-", page_size=2)]

    assert asyncio.run(listed()) == ["-a", "-b", "-c"]
    assert [card.description for card in hub.cards(mailbox, page_size=1)] == ["-a", "-b", "-c", "x"]


def test_a_schema_that_python_cannot_parse_does_not_end_a_listing(hub, mailbox, caplog, request):
    request.addfinalizer(partial(sys.set_int_max_str_digits, sys.get_int_max_str_digits()))
    sys.set_int_max_str_digits(640)
    cards.put_card(hub._link, mailbox, registry_pb2.Card(input_schema=f'{{"const": 0.5, "maximum": {"9" * 700}}}'))
    assert [card.input_schema for card in hub.cards(mailbox)] == [None]
    assert f"a schema in the card of {mailbox} can't be read" in caplog.text


def test_an_invalid_card_fails_the_call_and_keeps_the_previous_handler(hub, mailbox):
    hub.work(mailbox, echo)
    with pytest.raises(HubError, match=f"the card of {mailbox} was refused") as raised:
        hub.work(mailbox, lambda task, job: "replaced", tags=[""])
    assert raised.value.code == grpc.StatusCode.INVALID_ARGUMENT
    assert raised.value.field.startswith("card.tags")
    assert hub.request(mailbox, "kept").result(TIMEOUT_S).text() == "kept"


def test_an_invalid_card_on_an_event_loop_closes_the_hub(address, mailbox):
    closed = threading.Event()

    class ObservedHub(Hub):
        def close(self, grace_s=None):
            closed.set()
            super().close(grace_s)

    async def main():
        async with ObservedHub(address) as hub, asyncio.timeout(TIMEOUT_S):
            hub.work(mailbox, echo, tags=[""])
            assert await asyncio.to_thread(closed.wait, TIMEOUT_S)
            await hub.wait_closed()

    with pytest.raises(HubError, match=f"the card of {mailbox} was refused"):
        asyncio.run(main())


def test_work_on_an_event_loop_returns_at_once_and_attaches_after_the_latest_card(hub, mailbox, first_put):
    async def main():
        worker = hub.work(mailbox, print, agent=mailbox[5:], description="first")
        assert hub.work(mailbox, echo, agent=mailbox[5:], description="second") is worker
        await asyncio.to_thread(round_trip, hub)
        assert [each async for each in hub.list_agents(mailbox[5:])] == []
        assert await hub.get_card(mailbox) is None
        first_put.set()
        assert (await hub.request(mailbox, "hello")).text() == "hello"
        await asyncio.to_thread(until, lambda: not hub._workers._pending_cards)
        assert (await hub.get_card(mailbox)).description == "second"
        assert await hub.delete_card(mailbox)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))


def test_a_worker_that_is_closed_before_its_card_is_stored_never_attaches(hub, mailbox, first_put):
    async def main():
        hub.work(mailbox, echo, description="first").close()

    asyncio.run(main())
    first_put.set()
    until(lambda: not hub._workers._pending_cards)
    round_trip(hub)
    assert not card_of(hub, mailbox).online


def test_a_card_waits_for_a_connection_longer_than_other_calls(address, mailbox, monkeypatch):
    connect = threading.Event()

    async def main():
        async with Hub(address, token=lambda: connect.wait(TIMEOUT_S) and "") as hub:
            with monkeypatch.context() as patch:
                patch.setattr("agenthub._connection.link.CALL_S", 0.05)
                hub.work(mailbox, echo, description="Echoes.")
                with pytest.raises(HubError, match="no broker"):
                    await hub.get_card(mailbox)
            connect.set()
            await hub.request(mailbox)
            return await hub.get_card(mailbox)

    assert asyncio.run(asyncio.wait_for(main(), TIMEOUT_S)).description == "Echoes."


@pytest.mark.parametrize(
    ("options", "error", "message"),
    [
        ({"tags": "text"}, TypeError, "tags must be a list of strings"),
        ({"examples": ["a", {"b": 1}]}, ValueError, r"examples\[1\] must be valid Unicode text"),
        ({"description": 7}, ValueError, "description must be valid Unicode text"),
        ({"input": "Order"}, TypeError, "input must be a type, such as a Pydantic model"),
        ({"input": range}, TypeError, "input=<class 'range'> has no JSON Schema"),
        ({"output": {"enum": {1}}}, TypeError, "output.enum is not JSON-serializable"),
    ],
)
def test_a_malformed_option_is_named(hub, mailbox, options, error, message):
    with pytest.raises(error, match=message):
        hub.work(mailbox, echo, **options)
