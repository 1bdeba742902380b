import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from agenthub import HubFuture


def supported_pythons():
    """The Python of the tests, and each version from 3.11 on that pyenv has installed."""
    versions = Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv"), "versions").glob("3.*/bin/python")
    return [
        Path(sys.executable),
        *sorted(each for each in versions if int(re.findall(r"\d+", each.parts[-3])[1]) >= 11),
    ]


@pytest.mark.parametrize("python", supported_pythons(), ids=lambda path: path.parts[-3])
def test_asyncio_wait_is_recognized_on_each_python(python):
    program = Path(__file__).with_name("asyncio_wait.py")
    run = subprocess.run([python, "-B", program], capture_output=True, text=True, check=False)
    assert (run.stdout, run.stderr) == ("done\n", "")


def test_callbacks_run_once_and_in_order_unless_removed_and_also_after_one_has_raised(caplog):
    future, called = HubFuture(), []
    for callback in print, lambda _: called.append(1), lambda _: 1 / 0, print, lambda _: called.append(2):
        future.add_done_callback(callback)
    assert future.remove_done_callback(print) == 2
    future.set_result(None)
    future.add_done_callback(lambda _: called.append(3))
    assert called == [1, 2, 3]
    assert "ZeroDivisionError" in caplog.text


def test_a_future_without_callbacks_has_none_to_remove():
    assert HubFuture().remove_done_callback(print) == 0
