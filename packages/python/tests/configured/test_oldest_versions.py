"""Needs the environment of requirements-oldest.txt."""

import tomllib
from pathlib import Path

import google.protobuf
import grpc
import pytest
from packaging.requirements import Requirement
from packaging.version import Version


@pytest.mark.parametrize(("name", "package"), [("grpcio", grpc), ("protobuf", google.protobuf)])
def test_the_installed_version_is_the_oldest_that_the_sdk_allows(name, package):
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    oldest = max(
        Version(bound.version)
        for each in map(Requirement, project["dependencies"])
        if each.name == name and (each.marker is None or each.marker.evaluate())
        for bound in each.specifier
    )
    assert Version(package.__version__).release[: len(oldest.release)] == oldest.release
