"""Writes a report, and stores it after an approval: agenthub run worker:app"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from contract import REPORT, Order, Report
from psycopg_pool import AsyncConnectionPool

from agenthub import App, Job

pool: AsyncConnectionPool


@asynccontextmanager
async def lifespan(_app: App) -> AsyncIterator[None]:
    global pool
    async with AsyncConnectionPool(open=False, check=AsyncConnectionPool.check_connection) as pool:
        await pool.wait()
        yield


app = App(lifespan=lifespan, grace_s=60)


@app.handler(REPORT)
async def write_report(order: Order, job: Job) -> Report:
    async def draft() -> str:
        job.progress(50, "drafting")
        job.emit(text := f"All about {order.topic}.")
        return text

    body = await job.step("draft", draft)
    approved = await job.ask(f"Publish this? {body}", answer=bool, answerers=["requester"])
    if approved:
        await job.step("save", lambda: save(job.step_key, body))
    return Report(published=approved)


async def save(key: str, body: str) -> None:
    async with pool.connection() as db:
        await db.execute("insert into reports values (%s, %s) on conflict do nothing", [key, body])
