"""Needs the environment of requirements-oldest.txt."""

import tomllib
from pathlib import Path

import google.protobuf
import grpc
import pytest


@pytest.mark.parametrize(("name", "package"), [("grpcio", grpc), ("protobuf", google.protobuf)])
def test_the_installed_version_is_the_oldest_that_the_sdk_allows(name, package):
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    major, minor, *_ = package.__version__.split(".")
    assert f"{name}>={major}.{minor}" in project["dependencies"]
