"""The `agenthub` command. The Python SDK implements `agenthub run`, and Node runs all other commands."""

import os
import signal
import subprocess
import sys
from importlib.util import find_spec

from agenthub_server import command

# The exit code of `agenthub` for invalid input.
_INVALID = 2


def main() -> int:
    """Runs the command line of this process, and returns the exit code."""
    args = sys.argv[1:]
    if args == ["help", "run"]:
        args = ["run", "--help"]
    # Without the SDK, Node's `run` says what to install.
    if args[:1] == ["run"] and _has_sdk():
        from agenthub.__main__ import main as run_app

        return run_app(args)
    try:
        return _hand_over([*command(), *args])
    except OSError as error:
        print(f"error: {error}", file=sys.stderr)
        return _INVALID


def _has_sdk() -> bool:
    """A folder that is only named `agenthub`, such as a checkout, has a spec without an origin."""
    spec = find_spec("agenthub")
    return spec is not None and spec.origin is not None


def _hand_over(argv: list[str]) -> int:
    """Replaces this process with a program, so that signals and the exit status are the program's own."""
    if sys.platform == "win32":
        # Windows can't replace a process. The console sends these signals to the child too, which decides when to end.
        for number in (signal.SIGINT, signal.SIGBREAK):
            signal.signal(number, lambda *_: None)
        return subprocess.call(argv)
    else:
        os.execv(argv[0], argv)


if __name__ == "__main__":
    sys.exit(main())
