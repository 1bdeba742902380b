"""Runs an app with a broker of its own, and restarts the app when its source changes."""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from queue import Empty, SimpleQueue

from agenthub._app.dev.sources import check_watcher, discard_bytecode, watch_sources
from agenthub._app.dev.supervisor import Supervisor
from agenthub._app.dev.worker_process import WorkerProcess
from agenthub._app.exits import FAILED, GRACEFUL, CommandError, StopSignals
from agenthub._app.runner import ABANDON_MS, RunOptions, configure_logging
from agenthub._connection.addresses import DEFAULT_PORT
from agenthub._local.broker import LocalBroker
from agenthub._local.command import BrokerStartError

# The default keeps the tasks of a killed worker for ten seconds, in case only its network has failed.
BROKER_FLAGS = "--session-grace-ms", "1000"
# A local broker ignores the other variables, which may describe another broker.
LINK_FLAGS = {"AGENTHUB_CONSOLE_TRACE_URL": "--console-trace-url", "AGENTHUB_CONSOLE_LOGS_URL": "--console-logs-url"}
POLL_S = 0.05
PORT_ADVICE = "\nSet other ports with --port and --http-port. To use a broker that runs already, omit --dev."


@dataclass(frozen=True)
class BrokerOptions:
    """The defaults are those of `agenthub serve`."""

    port: int = DEFAULT_PORT
    http_port: int = 8080
    data_dir: Path = Path("agenthub-data")
    local_groups: str = ""


def run_dev(options: RunOptions, broker_options: BrokerOptions) -> int:
    """Returns the exit code after a signal, when the workers and the broker have ended. Raises CommandError."""
    check_watcher()
    configure_logging(options.log_level)
    with started_broker(broker_options) as broker:
        stops: SimpleQueue[int] = SimpleQueue()
        StopSignals(stops.put).install()
        announce(broker, broker_options)
        supervisor = Supervisor(partial(WorkerProcess, options, broker.address))
        try:
            supervise(supervisor, broker, {Path.cwd().resolve(), options.target.folder.resolve()}, stops)
            return drain(supervisor, stops)
        finally:
            end_at_once(supervisor)


@contextlib.contextmanager
def started_broker(options: BrokerOptions) -> Iterator[LocalBroker]:
    try:
        create_ignored_folder(options.data_dir)
    except OSError as error:
        raise CommandError(f"can't create the data folder: {error}; choose another one with --data-dir") from None
    flags = [*BROKER_FLAGS, *(f"{flag}={url}" for name, flag in LINK_FLAGS.items() if (url := os.environ.get(name)))]
    if options.local_groups:
        flags.append(f"--auth-local-groups={options.local_groups}")
    try:
        with LocalBroker(options.data_dir, port=options.port, http_port=options.http_port, flags=flags) as broker:
            yield broker
    except BrokerStartError as error:
        raise CommandError(str(error) + (PORT_ADVICE if "port is in use" in str(error) else ""), FAILED) from None


def create_ignored_folder(folder: Path) -> None:
    """The payloads in the folder don't belong in a commit."""
    if not folder.exists():
        folder.mkdir(mode=0o700, parents=True)
        (folder / ".gitignore").write_text("*\n")


def announce(broker: LocalBroker, options: BrokerOptions) -> None:
    advice = "" if options.port == DEFAULT_PORT else f" (for other programs, set AGENTHUB_CLIENT_HOST={broker.address})"
    print(
        f"Console: {broker.url}/\nBroker:  {broker.address}{advice}\nData:    {options.data_dir.absolute()}", flush=True
    )


def supervise(supervisor: Supervisor, broker: LocalBroker, roots: set[Path], stops: SimpleQueue[int]) -> None:
    """Returns when `stops` has an item."""
    for tick, changed in enumerate(watch_sources(list(roots))):
        if not stops.empty():
            return
        if not broker.is_running:
            raise CommandError("the broker has exited", FAILED)
        for source in changed:
            discard_bytecode(source)
        if tick == 0:
            # Only now are the files watched, so that no change after the import is missed.
            supervisor.start()
        elif changed:
            supervisor.reload(changed)
        else:
            supervisor.check()


def drain(supervisor: Supervisor, stops: SimpleQueue[int]) -> int:
    """Lets the workers finish their tasks, unless a second signal comes first. Returns the exit code."""
    for worker in supervisor.running():
        worker.stop(GRACEFUL)
    code = GRACEFUL
    while code == GRACEFUL and (supervisor.running() or not stops.empty()):
        with contextlib.suppress(Empty):
            code = stops.get(timeout=POLL_S)
    return code


def end_at_once(supervisor: Supervisor) -> None:
    for worker in supervisor.running():
        worker.stop(FAILED)
    for worker in supervisor.running():
        worker.wait(2 * ABANDON_MS / 1000)
        worker.kill()
