import asyncio
import warnings

import pytest

from agenthub import App, Hub, TaskFailedError


def test_a_question_that_is_never_awaited_fails_the_test(agenthub):
    async def handler(task, job):
        approved = asyncio.create_task(job.ask("Pay?", answer=object))
        return "paid" if approved else "refused"

    with pytest.raises(TaskFailedError, match=r"ask\(\) was called after the handler had returned"):
        agenthub.run(handler, "type:pay")


def reviewing_app(**options):
    app = App()
    app.handler("type:summarize", **options)(lambda task, job: "real")

    @app.handler("type:review")
    def review(task, job):
        return job.step("summarize", lambda: job.request("type:summarize", type="short").result().text())

    return app


def test_a_stub_beside_a_handler_of_the_app_is_reported(agenthub):
    with Hub() as hub:
        hub.work("type:summarize", lambda task, job: "stub")
        hub.request("type:summarize").result()
        with pytest.warns(RuntimeWarning, match="type:summarize has a handler in the app and another worker"):
            agenthub.run(reviewing_app(), "type:review")


def test_a_stub_for_other_types_and_crashed_workers_are_not_reported(agenthub):
    with Hub() as hub, warnings.catch_warnings():
        warnings.simplefilter("error", RuntimeWarning)
        hub.work("type:summarize", lambda task, job: "stub", types=["long"])
        for _ in range(2):
            assert agenthub.run(reviewing_app(types=["short"]), "type:review", crash_after=1).result.text() == "real"
