import gc
import sys
import threading

import pytest

from agenthub._workers.steps.thread_reaction import ThreadReaction


@pytest.mark.parametrize("is_enabled", [True, False])
def test_stacks_are_read_without_a_garbage_collection(monkeypatch, request, is_enabled):
    read, states = sys._current_frames, []
    monkeypatch.setattr(sys, "_current_frames", lambda: states.append(gc.isenabled()) or read())
    request.addfinalizer(gc.enable)
    if not is_enabled:
        gc.disable()

    ThreadReaction(threading.current_thread(), None, ()).is_running()

    assert (states, gc.isenabled()) == ([False, False], is_enabled)
