"""Accepts jobs, and serves their status, events, approval and cancellation: uvicorn server:api"""

import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

from contract import REPORT, Order
from fastapi import Depends, FastAPI, Header, HTTPException, Request
from fastapi.responses import JSONResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent
from pydantic import BaseModel, StrictBool

from agenthub import App, HubError, Job, Result, StreamEvent, TaskInfo

STATUSES = {"INVALID_ARGUMENT": 400, "NOT_FOUND": 404, "FAILED_PRECONDITION": 409, "ALREADY_EXISTS": 409}

app = App(agent="web")


def collect(result: Result, _job: Job) -> None:
    # A real back end stores the result with the job's id here.
    print(f"report {result.task_id}: {result.outcome}", flush=True)


@asynccontextmanager
async def lifespan(api: FastAPI) -> AsyncIterator[None]:
    async with app.lifespan(api):
        app.hub.results("web", collect)
        yield


api = FastAPI(lifespan=lifespan)


class Approval(BaseModel):
    question: int
    approved: StrictBool


async def find_report(id: str) -> TaskInfo:
    # A real back end also checks here that the report belongs to the user who has signed in.
    try:
        if task := await app.hub.get_task(REPORT.mailbox, id, include_history=True):
            return task
    except HubError as error:
        # Under the policy, an unknown id is refused like the task of another requester.
        if error.code.name != "PERMISSION_DENIED":
            raise
    raise HTTPException(404)


Found = Annotated[TaskInfo, Depends(find_report)]


@api.post("/reports", status_code=202)
async def accept(order: Order) -> dict[str, str]:
    id = uuid.uuid4().hex
    await app.hub.publish(REPORT, order, id=id, requester="web", retain=True)
    return {"id": id}


@api.get("/reports/{id}")
async def status(task: Found) -> dict[str, object]:
    return {"state": task.state, "question": task.question and task.question.number}


@api.get("/reports/{id}/events", response_class=EventSourceResponse)
async def events(task: Found, last_event_id: Annotated[int, Header(ge=0)] = 0) -> AsyncIterator[ServerSentEvent]:
    async for event in app.hub.events(task.mailbox, task.id, after=last_event_id, progress=True):
        if data := shown(event):
            yield ServerSentEvent(id=str(event.number), event=event.kind, data=data)


@api.post("/reports/{id}/approval", status_code=204)
async def approve(task: Found, approval: Approval) -> None:
    await app.hub.answer(task.mailbox, task.id, approval.approved, question=approval.question)


@api.delete("/reports/{id}")
async def cancel(task: Found) -> dict[str, str]:
    return {"outcome": await app.hub.cancel(task.mailbox, task.id)}


@api.exception_handler(HubError)
async def refuse(_request: Request, error: HubError) -> JSONResponse:
    if error.code.name not in STATUSES:
        raise error
    return JSONResponse({"error": str(error)}, STATUSES[error.code.name])


def shown(event: StreamEvent) -> dict[str, object] | None:
    """Selects what a user may see, because steps and errors can have secrets."""
    match event.kind:
        case "attempt":
            return {"attempt": event.attempt}
        case "progress":
            return {"percent": event.progress.percent}
        case "output" | "question":
            return {"text": event.content.text()}
        case "end":
            has_report = event.result.outcome == "succeeded"
            return {"outcome": event.result.outcome, "report": event.result.json() if has_report else None}
    return None
