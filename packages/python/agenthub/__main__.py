"""The command `python -m agenthub run module:app`."""

import argparse
import re
import signal
import sys
from typing import Any, cast

from agenthub._app.app import HubOptions
from agenthub._app.dev.mode import BrokerOptions, run_dev
from agenthub._app.exits import SIGNALLED, CommandError
from agenthub._app.loading import parse_target
from agenthub._app.runner import Runner, RunOptions
from agenthub._connection.settings import expand_home

DURATION = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h)")
UNIT_SECONDS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}


def main(argv: list[str]) -> int:
    """Runs the command, whose arguments begin with `run`, and returns its exit code. It takes over the process."""
    arguments, unknown = create_parser().parse_known_args(argv)
    if unknown:
        # `parse_args` would print the usage of the outer parser.
        arguments.parser.error(f"unrecognized arguments: {' '.join(unknown)}")
    try:
        return run(arguments)
    except CommandError as error:
        error.report()
        return error.code
    except KeyboardInterrupt:
        return SIGNALLED + signal.SIGINT


def run(arguments: argparse.Namespace) -> int:
    def given(*names: str) -> dict[str, Any]:
        return {name: value for name in names if (value := getattr(arguments, name)) is not None}

    hub = cast(HubOptions, given("address", "token", "agent"))
    options = RunOptions(parse_target(arguments.target), hub, arguments.grace, arguments.log_level)
    broker = given("port", "http_port", "data_dir", "local_groups")
    if arguments.dev:
        if given("address", "token"):
            raise CommandError("--dev starts a broker of its own, so it takes neither --broker nor --token")
        return run_dev(options, BrokerOptions(**broker))
    if broker:
        flags = "--local-groups, --port, --http-port and --data-dir"
        raise CommandError(f"{flags} need --dev; to reach a running broker, use --broker")
    Runner(options).run()
    return 0


def create_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="agenthub", description="The command of the Python SDK.")
    command = parser.add_subparsers(dest="command", required=True).add_parser(
        "run",
        help="run the handlers of an app",
        description="Run the handlers of an app. On SIGTERM or Ctrl-C, running tasks have the grace period to finish. "
        "A second signal requeues them at once. The options override the arguments of the app.",
        allow_abbrev=False,
    )
    command.set_defaults(parser=command)
    add = command.add_argument
    add("target", metavar="module:app", help="the app, as package.module:attribute or path/file.py:attribute")
    add("--broker", dest="address", metavar="HOST:PORT", help="default: AGENTHUB_CLIENT_HOST, or localhost:50051")
    add("--token", help="bearer token; safer in AGENTHUB_CLIENT_TOKEN or AGENTHUB_CLIENT_TOKEN_FILE")
    add("--agent", metavar="NAME", help="name of this worker in results (default: a generated name)")
    add("--grace", type=seconds_of, metavar="DURATION", help="time for running tasks to finish (default: 10s)")
    add("--log-level", choices=["debug", "info", "warning", "error"], help="default: info")
    add = command.add_argument_group("development").add_argument
    add("--dev", action="store_true", help="start a broker, and restart the app when a Python file changes")
    add("--port", type=int, help=f"gRPC port of that broker; 0 is any free port (default: {BrokerOptions.port})")
    add("--http-port", type=int, metavar="PORT", help=f"port of its console (default: {BrokerOptions.http_port})")
    add("--data-dir", type=expand_home, metavar="PATH", help=f"folder of its tasks (default: {BrokerOptions.data_dir})")
    add("--local-groups", metavar="NAMES", help="comma-separated groups of all its callers, such as clerks")
    return parser


def seconds_of(duration: str) -> float:
    """A unit is required, as in the other `agenthub` commands."""
    if not (match := DURATION.fullmatch("0s" if duration == "0" else duration)):
        raise argparse.ArgumentTypeError(f"must be a duration such as 30s or 10m, not {duration!r}")
    return float(match[1]) * UNIT_SECONDS[match[2]]


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
