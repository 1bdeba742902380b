"""`App(lifespan=...)` under `agenthub run`, inside a program, and in the test tools."""

import asyncio
import contextlib

import pytest
from programs import FAILING_LIFESPAN, TASK_GROUPS
from waiting import TIMEOUT_S

from agenthub import App

LIFESPAN = """
import contextlib

@contextlib.asynccontextmanager
async def lifespan(app):
    print(f"opens {VERSION}")
    yield
    print(f"closes {VERSION} after {Path('notes').exists() and Path('notes').read_text()}")

app = App(lifespan=lifespan)
"""


@pytest.fixture
def source(source):
    source.write_text(source.read_text().replace("app = App()", LIFESPAN))
    return source


def test_it_closes_after_the_tasks_that_a_signal_lets_finish(run, hub, address, mailbox, tmp_path):
    request = hub.request(f"{mailbox}-async", id="a")
    worker = run("agent", "--broker", address, "--grace=10m")
    worker.printed("opens one")
    worker.printed("a runs in")
    worker.process.terminate()
    worker.printed("is stopping")
    (tmp_path / "notes").write_text("the task")
    (tmp_path / "a").touch()
    assert request.result(TIMEOUT_S).text() == "one"
    assert worker.exit_code() == 0
    worker.printed("closes one after the task")


def test_it_closes_after_a_failure_of_the_command(run):
    worker = run("agent", "--broker=a:b:c")
    assert worker.exit_code() == 2
    worker.printed("closes one")


@pytest.mark.parametrize("line", ['print(f"opens', 'print(f"closes'])
def test_its_error_fails_the_command(run, source, address, line):
    source.write_text(source.read_text().replace(line, f"raise OSError('no database'); {line}"))
    worker = run("agent", "--broker", address)
    if "closes" in line:
        worker.printed("is connected to")
        worker.process.terminate()
    assert worker.exit_code() == 1
    worker.printed("OSError: no database")


@pytest.mark.parametrize("group", TASK_GROUPS)
def test_a_failed_job_lets_running_tasks_finish_and_fails_the_command(
    run, source, hub, address, mailbox, tmp_path, group
):
    source.write_text(source.read_text().replace(LIFESPAN, FAILING_LIFESPAN.replace("GROUP", group)))
    request = hub.request(f"{mailbox}-async", id="a")
    worker = run("agent", "--broker", address, "--grace=10m")
    worker.printed("a runs in")
    (tmp_path / "fail").touch()
    assert worker.printed("is stopping|closes under")[0] == "is stopping"
    (tmp_path / "a").touch()
    assert request.result(TIMEOUT_S).text() == "one"
    assert worker.exit_code() == 1
    worker.printed("(?s)closes after the task.*the token service is down")


def test_each_reload_has_its_own(run, source):
    command = run("agent", "--dev", "--port=0", "--http-port=0")
    command.printed("is connected to")
    source.write_text(source.read_text().replace('"one"', '"second"'))
    command.printed("(?s)opens second.*closes one|closes one.*opens second")
    command.press_ctrl_c()
    assert command.exit_code() == 0
    assert "closes second" in command.output


def recording_app(log, mailbox, **options):
    @contextlib.asynccontextmanager
    async def lifespan(_app):
        task = asyncio.current_task()
        await asyncio.sleep(0.01)
        log.append("open")
        yield
        # The cancel scopes of AnyIO need that.
        assert asyncio.current_task() is task
        log.append("close")

    app = App(lifespan=lifespan, **options)

    @app.handler(mailbox)
    async def handle(task, job):
        await job.step("first", lambda: log.append("first"))
        await job.sleep(0.01)
        await job.step("second", lambda: log.append("second"))

    return app


def test_it_surrounds_the_handlers_inside_a_program_that_fails(address, mailbox):
    log = []

    async def main():
        async with (app := recording_app(log, mailbox, address=address)).lifespan():
            await app.hub.request(mailbox)
            raise KeyError

    with pytest.raises(KeyError):
        asyncio.run(main())
    assert log == ["open", "first", "second", "close"]


def test_each_worker_of_a_test_has_its_own(agenthub):
    log = []
    agenthub.run(recording_app(log, "type:a"), "type:a", crash_after=1)
    assert log == ["open", "first", "close", "open", "second", "close"]


@pytest.mark.parametrize("failing", ["open", "close"])
def test_its_error_fails_the_test(agenthub, failing):
    class Log(list):
        def append(self, entry):
            if entry == failing:
                raise TimeoutError("no database")

    with pytest.raises(TimeoutError, match="no database"):
        agenthub.run(recording_app(Log(), "type:a"), "type:a")


def test_a_failed_job_fails_the_test_after_the_handler(agenthub):
    log, started, failed = [], asyncio.Event(), asyncio.Event()

    async def refresh():
        await started.wait()
        failed.set()
        raise ConnectionError

    @contextlib.asynccontextmanager
    async def lifespan(_app):
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(refresh())
                yield
        finally:
            log.append("close")

    app = App(lifespan=lifespan)

    @app.handler("type:a")
    async def handle(task, job):
        started.set()
        await failed.wait()
        await job.step("store", lambda: log.append("store"))
        log.append("end")

    with pytest.RaisesGroup(ConnectionError):
        agenthub.run(app, "type:a")
    assert log == ["store", "end", "close"]


def test_a_generator_without_the_decorator_is_refused():
    async def lifespan(_app):
        yield

    with pytest.raises(TypeError, match="asynccontextmanager"):
        App(lifespan=lifespan)
