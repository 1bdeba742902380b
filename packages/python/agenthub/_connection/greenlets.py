"""What gRPC needs in a process that gevent has patched."""

import functools
import queue
import sys


def has_green_threads() -> bool:
    """Whether gevent has replaced threads with greenlets, so that a call that blocks in gRPC would stop all of them."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


def prepare_grpc() -> None:
    """Called before the first channel of a hub. Raises RuntimeError if the patches can't work."""
    if has_green_threads():
        init_gevent()
    elif queue.SimpleQueue.__module__.startswith("gevent"):
        raise RuntimeError(
            "gevent has patched queues but not threads, and its queues don't work between threads: "
            "call `monkey.patch_all()`, or `monkey.patch_all(thread=False, queue=False)`"
        )


@functools.cache
def init_gevent() -> None:
    import grpc.experimental.gevent

    grpc.experimental.gevent.init_gevent()


def require_real_threads(feature: str) -> None:
    """Raises RuntimeError for a feature that needs `grpc.aio`, which would freeze the process under gevent."""
    if has_green_threads():
        raise RuntimeError(
            f"{feature} can't be used under gevent, which `grpc.aio` does not support: use real threads, as with "
            "`gunicorn -k gthread`, or read the task's events over HTTP"
        )
