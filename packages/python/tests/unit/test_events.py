import pytest

from agenthub._tasks.content import Content, encode_content
from agenthub._tasks.events import JoinedText, event_of
from agenthub.v1.stream_pb2 import StreamEvent

ATTEMPT = {"attempt": {"attempt": 1}}
QUESTION = {"question": {"content": {"text": "?"}}}
INPUT = {"input": {"content": {"text": "!"}}}


def output(text):
    return {"output": {"text": text}}


@pytest.mark.parametrize(
    ("events", "text"),
    [
        ([ATTEMPT, output("ä"), output("b")], "äb"),
        ([ATTEMPT, output("a"), {"output": {"json": '"b"'}}, {"output": {"data": b"c"}}], "a"),
        ([ATTEMPT, output("a"), ATTEMPT, output("b")], "b"),
        ([ATTEMPT, output("ä"), QUESTION, INPUT, output("b")], "äb"),
        ([ATTEMPT, output("ä"), QUESTION, INPUT, output("b"), ATTEMPT, output("c"), ATTEMPT, output("d")], "äd"),
    ],
)
def test_the_joined_text_has_only_text_chunks_and_starts_over_from_the_last_question(events, text):
    joined = JoinedText()
    for number, fields in enumerate(events, 1):
        joined.add(event_of(number, StreamEvent(**fields)))
    assert str(joined) == text


@pytest.mark.parametrize(
    ("text", "schema"),
    [("", None), ("{}", {}), ('{"a":' + "1" * 5000 + "}", None)],
    ids=["none", "empty", "huge number"],
)
def test_a_question_has_its_schema_if_that_can_be_parsed(text, schema):
    assert event_of(1, StreamEvent(question={"schema": text})).schema == schema


def test_an_event_of_an_unknown_kind_is_ignored():
    # An empty message in field 15.
    assert event_of(1, StreamEvent.FromString(b"\x7a\x00")) is None


@pytest.mark.parametrize(
    ("value", "kind", "payload"),
    [
        ("", "text", b""),
        ("ä", "text", "ä".encode()),
        (b"", "bytes", b""),
        (bytearray(b"\xff"), "bytes", b"\xff"),
        (None, "json", b"null"),
        (0, "json", b"0"),
        ({"a": [True]}, "json", b'{"a": [true]}'),
    ],
)
def test_content_keeps_its_kind_even_if_it_is_empty(value, kind, payload):
    content = Content(encode_content(value, "chunk"))
    assert (content.kind, content.payload) == (kind, payload)
