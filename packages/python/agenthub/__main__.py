"""The command `python -m agenthub run module:app`."""

import argparse
import sys

from agenthub._app.app import HubOptions
from agenthub._app.exits import FAILED, CommandError
from agenthub._app.loading import parse_target
from agenthub._app.runner import Runner, RunOptions
from agenthub._base.logs import printable


def main(argv: list[str]) -> int:
    """Runs the command, whose arguments begin with `run`, and returns its exit code."""
    arguments = create_parser().parse_args(argv)
    hub: HubOptions = {}
    if arguments.broker:
        hub["address"] = arguments.broker
    try:
        Runner(RunOptions(parse_target(arguments.target), hub, arguments.grace, "info")).run()
    except CommandError as error:
        print(f"agenthub run: {printable(str(error))}", file=sys.stderr)
        return FAILED
    return 0


def create_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="agenthub")
    run = parser.add_subparsers(required=True).add_parser("run", help="run the handlers of an app")
    run.add_argument("target", metavar="module:app", help="the app, as module:attribute or as file.py:attribute")
    run.add_argument("--broker", metavar="HOST:PORT", help="the broker (default: AGENTHUB_CLIENT_HOST, or localhost)")
    run.add_argument("--grace", type=float, metavar="SECONDS", help="time for running tasks after a signal")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
