"""An app inside FastAPI and uvicorn."""

from urllib.request import urlopen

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
