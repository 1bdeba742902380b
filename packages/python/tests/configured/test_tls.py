"""Needs a broker that requires `TOKEN`, and whose certificate is `cert.pem` in `TEST_BROKER_DIR`."""

import io
import os
from pathlib import Path

import grpc
import pytest
from waiting import TIMEOUT_S

from agenthub import Hub, HubError, Upload

TOKEN = "a-token-that-is-known"


@pytest.fixture
def certificate():
    return Path(os.environ["TEST_BROKER_DIR"], "cert.pem")


def code_of_connecting(timeout_s):
    with pytest.raises(HubError) as raised:
        Hub(connect_timeout_s=timeout_s).close()
    return raised.value.code.name


def test_a_hub_takes_address_token_file_ca_and_server_name_from_the_environment(
    address, certificate, monkeypatch, tmp_path
):
    monkeypatch.setenv("AGENTHUB_BROKER_ADDR", f"grpc://{address}")
    monkeypatch.setenv("AGENTHUB_CLIENT_TOKEN", "a-token-that-is-not-known")
    monkeypatch.setenv("AGENTHUB_CLIENT_CA_FILE", str(certificate))
    monkeypatch.setenv("AGENTHUB_CLIENT_SERVER_NAME", "localhost")
    assert code_of_connecting(TIMEOUT_S) == "UNAUTHENTICATED"

    token_file = tmp_path / "token"
    token_file.write_bytes(f"\ufeff{TOKEN}\r\n".encode())
    monkeypatch.setenv("AGENTHUB_CLIENT_TOKEN_FILE", str(token_file))
    Hub(connect_timeout_s=TIMEOUT_S).close()

    monkeypatch.setenv("AGENTHUB_CLIENT_SERVER_NAME", "not-in-the-certificate")
    assert code_of_connecting(1) == "UNAVAILABLE"


@pytest.fixture
def secure_hub(address, certificate):
    tls = grpc.ssl_channel_credentials(certificate.read_bytes())
    with Hub(address.replace("127.0.0.1", "localhost"), token=TOKEN, tls=tls, connect_timeout_s=TIMEOUT_S) as hub:
        yield hub


def test_a_hub_and_its_readers_use_the_ca_and_the_token_that_they_are_given(secure_hub):
    secure_hub.work("speller", lambda task, job: (letter for letter in "ab"))
    assert [event.kind for event in secure_hub.stream("speller")] == ["attempt", "output", "output", "end"]


def expire_token(hub):
    """The broker refuses the calls of this connection, but does not ask the session to reconnect."""
    hub._link.metadata = (("authorization", "Bearer expired"),)


def test_an_upload_renews_a_refused_token(secure_hub, mailbox):
    secure_hub.work(mailbox, lambda task, job: task.open().read())
    expire_token(secure_hub)
    assert secure_hub.request(mailbox, Upload(io.BytesIO(b"abc"))).result(TIMEOUT_S).payload == b"abc"


def test_a_download_renews_a_refused_token(secure_hub, mailbox):
    secure_hub.work(mailbox, lambda task, job: Upload(io.BytesIO(b"abc")))
    result = secure_hub.request(mailbox).result(TIMEOUT_S)
    expire_token(secure_hub)
    assert result.open().read() == b"abc"


@pytest.mark.parametrize("expires_first", [True, False])
def test_a_watch_renews_a_refused_token_without_a_warning(secure_hub, mailbox, caplog, expires_first):
    if expires_first:
        expire_token(secure_hub)
    watch = secure_hub.watch(mailbox)
    if not expires_first:
        expire_token(secure_hub)
    secure_hub.publish(mailbox, id="watched")
    assert next(watch).task.id == "watched"
    assert caplog.messages == []
