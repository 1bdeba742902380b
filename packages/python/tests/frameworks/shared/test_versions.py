import re
import tomllib
from pathlib import Path

import pytest

from agenthub.frameworks._shared.versions import MINIMUMS, require_versions

pytestmark = pytest.mark.short


@pytest.mark.parametrize("extra", MINIMUMS)
def test_the_minimums_are_those_of_the_extra(extra):
    project = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())["project"]
    assert dict(re.findall(r"([\w-]+)>=([\d.]+)", " ".join(project["optional-dependencies"][extra]))) == MINIMUMS[extra]


def test_the_import_of_an_adapter_names_a_framework_that_is_too_old(tmp_path, monkeypatch):
    (folder := tmp_path / "pydantic_ai_slim.dist-info").mkdir()
    monkeypatch.syspath_prepend(tmp_path)
    (folder / "METADATA").write_text("Version: 2.100.0rc1")
    require_versions("pydantic-ai")
    (folder / "METADATA").write_text("Version: 2.9.0")
    with pytest.raises(ImportError, match=r"needs pydantic-ai-slim \S+ or newer, but 2.9.0 is installed"):
        __import__("agenthub.frameworks.pydantic_ai")
