import json
from pathlib import Path

import pytest

from agenthub import Hub
from agenthub._connection.settings import resolve_settings

VECTORS = json.loads((Path(__file__).parents[4] / "test/conformance/sdk/environment.json").read_text())


@pytest.mark.parametrize("vector", VECTORS, ids=lambda vector: vector["title"])
def test_the_environment_is_read_as_in_all_sdks(vector):
    if "error" in vector:
        with pytest.raises(ValueError, match=vector["error"]):
            resolve_settings(vector["env"])
    else:
        settings = resolve_settings(vector["env"])
        assert settings.addresses == vector["addresses"]
        assert (settings.token(), settings.namespace) == (vector.get("token", ""), vector.get("namespace", ""))


def test_arguments_win_over_the_environment_even_if_they_are_empty():
    env = {
        "AGENTHUB_BROKER_PORT": "invalid",
        "AGENTHUB_CLIENT_TOKEN_FILE": "/missing",
        "AGENTHUB_CLIENT_CA_FILE": "/missing",
        "AGENTHUB_CLIENT_NAMESPACE": "team-a",
    }
    settings = resolve_settings(env, "grpc://a:6000, b", token="", tls=False, namespace="")
    assert settings.addresses == ["a:6000", "b:50051"]
    assert (settings.token(), settings.credentials(), settings.namespace) == ("", None, "")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_the_token_file_wins_over_the_token_and_is_read_for_each_connection(tmp_path, encoding):
    file = tmp_path / "token"
    file.write_text("first\r\n", encoding)
    settings = resolve_settings({"AGENTHUB_CLIENT_TOKEN_FILE": str(file), "AGENTHUB_CLIENT_TOKEN": "other"})
    assert settings.token() == "first"
    file.write_text(" second", encoding)
    assert settings.token() == "second"


@pytest.mark.parametrize("variable", ["AGENTHUB_CLIENT_TOKEN_FILE", "AGENTHUB_CLIENT_CA_FILE"])
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "latin-1"])
def test_a_file_in_another_encoding_is_refused_by_name(tmp_path, variable, encoding):
    (file := tmp_path / "secret").write_text("é" if encoding == "latin-1" else "secret", encoding)
    with pytest.raises(ValueError) as raised:
        resolve_settings({variable: str(file)})
    assert str(raised.value) == f"{variable}: {str(file)!r} is not valid UTF-8; save it as UTF-8"


def test_a_tilde_in_the_path_of_a_file_is_the_home_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "token").write_text("mine")
    assert resolve_settings({"AGENTHUB_CLIENT_TOKEN_FILE": "~/token"}).token() == "mine"


def test_a_token_file_that_has_always_been_empty_means_no_token(tmp_path):
    (file := tmp_path / "token").touch()
    assert resolve_settings({"AGENTHUB_CLIENT_TOKEN_FILE": str(file)}).token() == ""


@pytest.mark.parametrize(
    ("variable", "value"),
    [
        ("AGENTHUB_CLIENT_TOKEN_FILE", "/missing"),
        ("AGENTHUB_CLIENT_CA_FILE", "/missing"),
        ("AGENTHUB_CLIENT_CA_FILE", __file__),
        ("AGENTHUB_CLIENT_CERT_FILE", "without-a-key.pem"),
        ("AGENTHUB_CLIENT_TLS", "maybe"),
    ],
)
def test_an_invalid_variable_is_refused_by_name(variable, value):
    with pytest.raises(ValueError, match=variable):
        resolve_settings({variable: value})


@pytest.mark.parametrize("address", ["", "http://hub:8080", "hub:grpc", "hub:70000", "a,,b", "grpc://ann:secret@hub"])
def test_a_malformed_address_is_refused_at_once_and_without_its_password(address):
    with pytest.raises(ValueError, match="address must be a host and a port") as raised:
        Hub(address)
    assert "secret" not in str(raised.value)
