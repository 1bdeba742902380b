"""The registry: cards that describe what the workers of a mailbox do."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

import grpc

from agenthub._base.arguments import checked_text, checked_texts
from agenthub._base.errors import HubError
from agenthub._base.logs import log
from agenthub._connection.link import Link
from agenthub._payloads.schemas import Schema, schema_text
from agenthub._payloads.values import encode
from agenthub._queries.browse import Listing
from agenthub.v1 import registry_pb2

# How long storing a card is retried, in seconds. It is short, because the worker takes no tasks in the meantime.
PUT_RETRY_S = 2
REFUSALS = grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.PERMISSION_DENIED


@dataclass(frozen=True)
class Card:
    """The description of a mailbox's workers, and the current state of the mailbox."""

    mailbox: str
    description: str
    examples: tuple[str, ...]
    tags: tuple[str, ...]
    input_schema: dict[str, Any] | None
    """The JSON Schema of the payload, if the card has one."""
    output_schema: dict[str, Any] | None
    """The JSON Schema of the result, if the card has one."""
    updated_at_ms: int
    """When the card last changed, in Unix milliseconds."""
    online: bool
    """Whether at least one worker is attached."""
    workers: int
    queued: int
    """Tasks that wait to be delivered, including delayed ones."""
    running: int
    suspended: int
    """Tasks that wait for input."""
    a2a_card: dict[str, Any] | None = None
    """Fields of an A2A agent card, if the workers speak A2A."""


def build_card(
    description: str | None,
    examples: Iterable[str] | None,
    tags: Iterable[str] | None,
    input: Schema | None,
    output: Schema | None,
    a2a_card: Mapping[str, Any] | None,
) -> registry_pb2.Card | None:
    """The card for the options of `Hub.work`, or None if none is given. Raises TypeError or ValueError for a bad one."""
    if all(option is None for option in (description, examples, tags, input, output, a2a_card)):
        return None
    return registry_pb2.Card(
        description="" if description is None else checked_text(description, "description"),
        examples=checked_texts(examples, "examples"),
        tags=checked_texts(tags, "tags"),
        input_schema=schema_text(input, "input"),
        output_schema=schema_text(output, "output"),
        a2a_card=a2a_card_text(a2a_card),
    )


def a2a_card_text(card: Mapping[str, Any] | None) -> str:
    if card is None:
        return ""
    if not isinstance(card, Mapping):
        raise TypeError(f"a2a_card must be a dict with fields of an A2A agent card, not {card!r}")
    return encode(card, "a2a_card")[0].decode()


def put_card(link: Link, mailbox: str, card: registry_pb2.Card) -> None:
    """Waits for a connection, and stores the card. Raises if the card is invalid or denied, or the session has ended.

    Any other failure is only logged, because the registry must never stop work.
    """
    request = registry_pb2.PutCardRequest(mailbox=mailbox, card=card)
    # Without a time limit, or a program that starts before its broker would lose its card.
    link.wait_connected(None)
    try:
        link.call(lambda: link.registry.PutCard, request, PUT_RETRY_S)
    except HubError as error:
        if link.terminated.is_set():
            raise
        if error.code in REFUSALS:
            raise HubError(
                f"the card of {mailbox} was refused: {error}", error.code, error.field, error.limit
            ) from None
        log.warning("working on %s without storing its card: %s", mailbox, error)


def get_card(link: Link, query: registry_pb2.GetCardRequest) -> Card | None:
    """The card, or None if the mailbox has none."""
    try:
        return card_of(link.call(lambda: link.registry.GetCard, query).view)
    except HubError as error:
        if error.code == grpc.StatusCode.NOT_FOUND:
            return None
        raise


def list_cards(link: Link, query: registry_pb2.ListCardsRequest) -> Listing[Card]:
    """All pages of the query."""

    def load(token: str) -> tuple[Iterable[Card], str]:
        query.page_token = token
        page = link.call(lambda: link.registry.ListCards, query)
        if page.missing_pools:
            log.warning(
                "some workers and tasks are not counted, because these pools have no broker: %s", page.missing_pools
            )
        return map(card_of, page.views), page.next_page_token

    return Listing(load)


def delete_card(link: Link, request: registry_pb2.DeleteCardRequest) -> bool:
    """Whether the mailbox had a card."""
    return bool(link.call(lambda: link.registry.DeleteCard, request).deleted)


def card_of(view: registry_pb2.CardView) -> Card:
    return Card(
        mailbox=view.mailbox,
        description=view.card.description,
        examples=tuple(view.card.examples),
        tags=tuple(view.card.tags),
        input_schema=parse_object(view.card.input_schema, "a schema", view.mailbox),
        output_schema=parse_object(view.card.output_schema, "a schema", view.mailbox),
        updated_at_ms=view.updated_at_ms,
        online=view.workers > 0,
        workers=view.workers,
        queued=view.queued,
        running=view.running,
        suspended=view.suspended,
        a2a_card=parse_object(view.card.a2a_card, "the A2A card", view.mailbox),
    )


def parse_object(text: str, what: str, mailbox: str) -> dict[str, Any] | None:
    """Python refuses some valid JSON, such as very long integers. One such card must not end a listing."""
    try:
        return dict(json.loads(text)) if text else None
    except (RecursionError, ValueError) as error:
        log.warning("%s in the card of %s can't be read: %s", what, mailbox, error)
        return None
