"""Needs a broker that requires `TOKEN`, and whose certificate is `cert.pem` in `TEST_BROKER_DIR`."""

import os
from pathlib import Path

import grpc
import pytest
from waiting import TIMEOUT_S

from agenthub import Hub, HubError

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


def test_a_hub_and_its_readers_use_the_ca_and_the_token_that_they_are_given(address, certificate):
    tls = grpc.ssl_channel_credentials(certificate.read_bytes())
    with Hub(address.replace("127.0.0.1", "localhost"), token=TOKEN, tls=tls) as hub:
        hub.work("speller", lambda task, job: (letter for letter in "ab"))
        assert [event.kind for event in hub.stream("speller")] == ["attempt", "output", "output", "end"]
