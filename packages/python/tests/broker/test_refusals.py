import pickle

import pytest
from waiting import TIMEOUT_S

from agenthub import Hub, HubError
from agenthub.testing import LocalBroker

TOKEN = "a-token-that-is-known"


@pytest.fixture(scope="module")
def refusal(tmp_path_factory):
    """Publishes a task, and returns the error as another process would get it."""
    tokens = tmp_path_factory.mktemp("auth") / "tokens"
    tokens.write_text(TOKEN)

    def publish(mailbox, payload="", token=TOKEN):
        with Hub(broker.address, "asker", token) as hub, pytest.raises(HubError) as raised:
            hub.publish(mailbox, payload).result(TIMEOUT_S)
        return pickle.loads(pickle.dumps(raised.value))

    with LocalBroker(flags=["--auth-tokens-file", str(tokens), "--limits-task-bytes", "1KiB"]) as broker:
        yield publish


def test_the_refusal_of_an_answer_that_fits_into_no_message_names_the_limit_of_answers(hub, mailbox):
    hub.publish(mailbox, id="a").result(TIMEOUT_S)
    assert hub.answer(mailbox, "a", "x" * 20_000_000).exception(TIMEOUT_S).limit == "limits.chunkBytes"


def test_the_refusal_of_a_large_task_names_the_limit(refusal):
    error = refusal("tool", "x" * 2000)
    assert (error.code.name, error.limit) == ("RESOURCE_EXHAUSTED", "limits.taskBytes")
    assert str(error).startswith("the task has")


def test_the_refusal_of_an_invalid_task_names_the_field(refusal):
    error = refusal("type:")
    assert (error.code.name, error.field, error.limit) == ("INVALID_ARGUMENT", "task.to", "")
    assert "capability" in str(error)


def test_the_refusal_of_a_token_has_neither_a_field_nor_a_limit(refusal):
    error = refusal("tool", token="a-token-that-is-not-known")
    assert (error.code.name, error.field, error.limit) == ("UNAUTHENTICATED", "", "")
    assert str(error).startswith("the token is not known")
