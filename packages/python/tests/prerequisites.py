"""Stops a run that lacks something, with the command that provides it."""

from importlib.util import find_spec
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]


def require(is_present, what, command):
    if not is_present:
        raise pytest.UsageError(f"These tests need {what}. In {ROOT}, run: {command}")


def require_modules(environment, *modules):
    """`environment` is the folder in .tools that has the modules."""
    command = f"make .tools/{environment}/installed && . .tools/{environment}/bin/activate"
    for module in modules:
        require(find_spec(module.partition(".")[0]) and find_spec(module), f"the module {module}", command)
