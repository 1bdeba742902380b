"""stored_steps.py before|after: the handlers of ../../python-journals.test.ts, with only the code of release 0.5.0.

The adapters store their steps through `AgentRun`, so these handlers need no framework.
"""

import asyncio
import sys
from functools import partial

from sqlalchemy import inspect
from sqlmodel import Field, Session, SQLModel, create_engine

from agenthub import Hub
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.options import Options
from agenthub.frameworks._steps import note_checkpoint

when = sys.argv[1]


class Bill(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    note: str


def rows(task, job):
    def load() -> list[Bill]:
        engine = create_engine("sqlite://")
        SQLModel.metadata.create_all(engine)
        with Session(engine, expire_on_commit=False) as session:
            session.add_all([saved := Bill(note=when), changed := Bill(note="")])
            session.commit()
        changed.note = when
        return [saved, changed, Bill(note=when)]

    bills = job.step("load", load)
    job.ask("go on?", answer=object)
    return [
        {
            "note": bill.note,
            "isSaved": inspect(bill).detached,
            "isChanged": inspect(bill).modified,
        }
        for bill in bills
    ]


def patches(task, job):
    notes = ["." * 2000]
    run = AgentRun(job, "", "", Options(["notes"]), deps={"notes": notes})
    for item in "abc":
        run.tool("add", partial(notes.append, f"{item} {when}"), item)
    job.ask("go on?", answer=object)
    return notes


def hooks(task, job):
    def fill():
        deps["filled"] = "yes"
        return when

    deps = {"filled": "no"}
    decision = AgentRun(job, "", "", Options(), deps=deps).decide("fill", fill, hook=fill)
    job.ask("go on?", answer=object)
    return [deps["filled"], decision]


def large_deps(task, job):
    """Two runs whose deps have equal samples. They start in the other order after the upgrade."""
    answers = {}
    for name in "ab" if when == "before" else "ba":
        text = "." * 100 + name + "." * 2_000_000
        with AgentRun(job, "", "", Options(), deps={"text": text}) as run:
            answers[name] = run.tool("name", partial(str, f"{name} {when}"), run.call_key("1"))
    job.ask("go on?", answer=object)
    return answers


def checkpoints(task, job):
    job.step("graph", note_checkpoint)
    job.ask("go on?", answer=object)
    raise ValueError("a bug")


async def main():
    async with Hub() as hub:
        for handler in rows, patches, hooks, large_deps, checkpoints:
            options = {"defaults": "0.5"} if handler is patches and when == "before" else {}
            hub.work(handler.__name__, handler, **options)
        await hub.wait_closed()


asyncio.run(main())
