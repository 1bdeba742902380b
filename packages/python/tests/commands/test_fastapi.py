"""An app inside FastAPI and uvicorn."""

from urllib.request import urlopen

import pytest
from programs import FAILING_LIFESPAN, TASK_GROUPS
from waiting import TIMEOUT_S

WEB = """
from fastapi import FastAPI
from agent import app

api = FastAPI(lifespan=app.lifespan)

@api.get("/version")
async def version(mailbox: str) -> str:
    return (await app.hub.request(mailbox)).text()
"""


def test_the_lifespan_runs_the_handlers_and_lets_them_finish(python, source, hub, address, mailbox, tmp_path):
    (tmp_path / "web.py").write_text(WEB)
    server = python("-u", "-m", "uvicorn", "web:api", "--port=0", AGENTHUB_CLIENT_HOST=address)
    url = server.printed(r"running on (\S+)")[1]
    with urlopen(f"{url}/version?mailbox={mailbox}", timeout=TIMEOUT_S) as response:
        assert response.read() == b'"one"'

    request = hub.request(f"{mailbox}-async", id="a")
    server.printed("a runs in")
    server.process.terminate()
    server.printed("Waiting for application shutdown")
    (tmp_path / "a").touch()
    assert request.result(TIMEOUT_S).text() == "one"
    server.printed("Application shutdown complete")


@pytest.mark.parametrize("group", TASK_GROUPS)
def test_a_failed_job_of_the_lifespan_stops_the_server_after_the_handlers(
    python, source, hub, address, mailbox, tmp_path, group
):
    source.write_text(source.read_text().replace("app = App()", FAILING_LIFESPAN.replace("GROUP", group)))
    (tmp_path / "web.py").write_text(WEB)
    request = hub.request(f"{mailbox}-async", id="a")
    server = python("-u", "-m", "uvicorn", "web:api", "--port=0", AGENTHUB_CLIENT_HOST=address)
    server.printed("(?s)a runs in.*running on|running on.*a runs in")
    (tmp_path / "fail").touch()
    assert server.printed("Shutting down|closes under")[0] == "Shutting down"
    (tmp_path / "a").touch()
    assert request.result(TIMEOUT_S).text() == "one"
    assert server.exit_code() != 0
    server.printed("(?s)closes after the task.*the token service is down")


REFUSED_CARD = """
app.handler("type:refused", description="x" * 40_000)(lambda task: None)
"""


def test_the_server_stops_if_the_broker_refuses_the_app(python, source, address, tmp_path):
    (tmp_path / "web.py").write_text(WEB + REFUSED_CARD)
    server = python("-u", "-m", "uvicorn", "web:api", "--port=0", AGENTHUB_CLIENT_HOST=address)
    assert server.exit_code() != 0
    server.printed("the app has stopped, and takes no more tasks: the card of")


def test_a_program_without_a_signal_handler_outlives_a_refused_app(python, source, address):
    main = """
async def main():
    async with app.lifespan(api):
        await asyncio.gather(app.hub.wait_closed(), return_exceptions=True)
asyncio.run(main())
"""
    program = python("-c", f"import asyncio{WEB}{REFUSED_CARD}{main}", AGENTHUB_CLIENT_HOST=address)
    assert program.exit_code() == 0
    program.printed("the app has stopped")
