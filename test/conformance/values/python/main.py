"""The peer with Pydantic models. See ../protocol.ts. Its argument is the address of the broker."""

import json
import logging
import sys
import time
import uuid
from datetime import UTC, datetime, timedelta
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BaseModel, Field, create_model

from agenthub import Contract, Hub, Job, Task

Json = Any
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
SCALARS: dict[str, Any] = {
    "integer": int,
    "big": int,
    "float": float,
    "boolean": bool,
    "text": str,
    "time": datetime,
    "choice": Literal["yes", "null", "1"],
    "euros": Annotated[int, AfterValidator(lambda euros: euros * 100)],
}


class Types:
    """The types of one command."""

    def __init__(self, role: str) -> None:
        self._role = role
        self._models: dict[str, Any] = {}

    def declare(self, kind: Json) -> Any:
        inner = self.declare(kind["of"]) if "of" in kind else None
        match kind["is"]:
            case "list":
                return list[inner]
            case "map":
                return dict[str, inner]
            case "nullable":
                return inner | None
            case "textOr":
                return inner | str
            case "union":
                return self.declare(kind["members"][0]) | self.declare(kind["members"][1])
            case "object":
                fields = {attribute_of(field): self._field(kind, field) for field in kind["fields"]}
                return self._models.setdefault(kind["name"], create_model(kind["name"], **fields))
        return SCALARS[kind["is"]]

    def build(self, kind: Json, value: Json) -> Any:
        match kind["is"] if value is not None else "":
            case "big":
                return int(value)
            case "time":
                return EPOCH + timedelta(milliseconds=value)
            case "list":
                return [self.build(kind["of"], item) for item in value]
            case "map":
                return {key: self.build(kind["of"], item) for key, item in value.items()}
            case "nullable":
                return self.build(kind["of"], value)
            case "union":
                return self.build(
                    next(each for each in kind["members"] if each["name"] == value["$"]),
                    value,
                )
            case "object":
                given = [field for field in kind["fields"] if field["name"] in value]
                parts = {field["name"]: self.build(field["type"], value[field["name"]]) for field in given}
                return self._models[kind["name"]](**parts)
        return value

    def _field(self, owner: Json, field: Json) -> Any:
        declared, alias = (
            self.declare(field["type"]),
            field["name"] if field["hasAlias"] else None,
        )
        match field["mode"]:
            case "tag":
                return Literal[owner["name"]], owner["name"]
            case "optional":
                return declared | None, Field(None, alias=alias)
            case "constant":
                return declared, Field(7, alias=alias)
            case "random":
                return declared, Field(default_factory=lambda: f"{self._role}-{uuid.uuid4()}", alias=alias)
            case "clock":
                return declared, Field(
                    default_factory=lambda: f"{self._role}-{time.time():.3f}",
                    alias=alias,
                )
        return declared, Field(alias=alias)


def attribute_of(field: Json) -> str:
    return f"own_{field['name']}" if field["hasAlias"] else field["name"]


def describe(kind: Json, value: Any) -> Json:
    match kind["is"] if value is not None else "":
        case "big":
            return str(value)
        case "time":
            return (value - EPOCH) // timedelta(milliseconds=1)
        case "list":
            return [describe(kind["of"], item) for item in value]
        case "map":
            return {key: describe(kind["of"], item) for key, item in value.items()}
        case "nullable":
            return describe(kind["of"], value)
        case "union":
            return describe(
                next(each for each in kind["members"] if each["name"] == type(value).__name__),
                value,
            )
        case "object":
            return describe_model(kind, value)
    return value


def describe_model(kind: Json, model: BaseModel) -> Json:
    described: dict[str, Json] = {"$": type(model).__name__}
    for field in kind["fields"]:
        part = describe(field["type"], getattr(model, attribute_of(field)))
        if attribute_of(field) in model.model_fields_set or field["mode"] not in (
            "optional",
            "constant",
        ):
            described[field["name"]] = part
        elif part is not None:
            described[field["name"]] = {"unset": part}
    return described


def serve(command: Json) -> Json:
    types, kind, received = Types("worker"), command["type"], []
    declared = types.declare(kind)

    def receive(value: object, job: Job) -> str:
        received.append(describe(kind, value))
        job.step("begin", lambda: 1)
        if job.attempt == 1:
            raise RuntimeError("once more")
        return json.dumps(received)

    if command["side"] == "result":
        contract = Contract(command["mailbox"], output=declared)
        hub.work(
            contract,
            lambda _task, _job: types.build(kind, command["value"]),
            concurrency=1,
        )
    else:
        hub.work(Contract(command["mailbox"], input=declared), receive, concurrency=1)
    return {}


def call(command: Json, job: Job) -> Json:
    types, kind, sender = (
        Types("caller"),
        command["type"],
        job if command["asSubtask"] else hub,
    )
    declared = types.declare(kind)
    if command["side"] == "result":
        result = sender.request(Contract(command["mailbox"], output=declared)).result()
        return {"received": [describe(kind, result.value)]}
    request = sender.request(
        Contract(command["mailbox"], input=declared),
        types.build(kind, command["value"]),
    )
    return {"received": request.result().json()}


def obey(task: Task, job: Job) -> str:
    command = task.json()
    try:
        return json.dumps(serve(command) if command["do"] == "serve" else call(command, job))
    except Exception as error:  # noqa: BLE001 - the test decides which refusals are right.
        return json.dumps({"refusal": f"{type(error).__name__}: {error}"})


logging.disable(logging.CRITICAL)
with Hub(sys.argv[1]) as hub:
    hub.work("Python", obey, concurrency=32)
    sys.stdin.read()
