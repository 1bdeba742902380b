"""One call of a model: its step, its text and its cost."""

import asyncio
import contextlib
import dataclasses
import inspect
from collections.abc import Callable
from functools import partial
from typing import Any

from agents import ModelBehaviorError, ModelResponse, ModelTimeoutError, Usage
from agents.models.fake_id import FAKE_RESPONSES_ID

from agenthub._base.errors import RetryLater
from agenthub.frameworks._shared import parts
from agenthub.frameworks._shared.options import ModelUsage
from agenthub.frameworks._shared.parts import Chunk
from agenthub.frameworks._shared.refusals import refuse
from agenthub.frameworks._shared.stalls import note_chunk, note_stream_end
from agenthub.frameworks._shared.stream_ends import watch_next_streams
from agenthub.frameworks.openai_agents._approvals import keep_questions
from agenthub.frameworks.openai_agents._chat_chunks import CheckedChunks
from agenthub.frameworks.openai_agents._events import EXTRAS, Json, append_event, derived_events, json_of, stored_events
from agenthub.frameworks.openai_agents._finish_reasons import checking_finish_reason, observed_response
from agenthub.frameworks.openai_agents._internals import (
    RESPONSE_DETAILS,
    TURN_DETAILS,
    checked_stream,
    details_of,
    require_details,
    usage_of_error,
)
from agenthub.frameworks.openai_agents._items import chunks_of_event
from agenthub.frameworks.openai_agents._output import hold
from agenthub.frameworks.openai_agents._recording import Recording
from agenthub.frameworks.openai_agents._stream_replay import OUTCOMES, StreamReplay
from agenthub.frameworks.openai_agents._structured import RecordedSchema
from agenthub.frameworks.openai_agents._unstored import add_stand_ins
from agenthub.frameworks.openai_agents._usage import USAGE

USAGE_FIELDS = "input_tokens", "input_tokens_details", "output_tokens", "output_tokens_details", "total_tokens"
OPENING_EVENTS = "response.created", "response.in_progress", OUTCOMES
# They emit nothing, and building them is slow.
SILENT_EVENTS = "response.created", "response.output_item.added"
TERMINAL_EVENTS = "response.completed", "response.incomplete", "response.failed", "response.error", "error"


class ModelCall:
    """`on_event` gets the events of a streamed run, without the last one."""

    def __init__(
        self, recording: Recording, model: Any, name: str, request: Json, on_event: Callable[[Any], None] | None = None
    ) -> None:
        settings, schema = request["model_settings"], request["output_schema"]
        if getattr(getattr(settings.reasoning, "experimental", None), "persistent", None) is not None:
            raise refuse(recording.job, "persistent reasoning can't be recorded: remove it from the model's settings")
        require_details(settings)
        self._recording, self._model, self._name, self._on_event = recording, model, name, on_event
        self._timeout_s = recording.agent.model_settings.resolve(recording.config.model_settings).timeout
        # Without this setting, only OpenAI's own endpoint reports the tokens of a Chat Completions stream.
        settings = dataclasses.replace(settings, include_usage=settings.include_usage is not False)
        self._request = request | {"model_settings": settings}
        self._schema = schema if isinstance(schema, RecordedSchema) else None
        is_text = not schema or schema.is_plain_text()
        self._is_emitted = is_text and not recording.has_output_guardrails
        self._deadline: asyncio.Timeout | None = None
        self._replay = StreamReplay(recording.job)
        self._events: list[Json] = []
        self._held: list[Chunk] = []
        self._reasons: list[str] = []

    async def step(self) -> tuple[Json, Json]:
        """The response, and the adapter's own fields."""
        recording = self._recording
        await recording.output.show_results_in(self._request["input"])
        key, recording.tool_calls = recording.next_key("model"), 0
        step = partial(recording.run.model, "model", self._try, key, schema=self._schema.fields if self._schema else "")
        try:
            response = dict(await (self._replay.feed(key, step, self._on_event) if self._on_event else step()))
        except Exception as error:
            recording.agent_errors.append(error)
            add_stand_ins(error)
            raise
        extras = response.pop(EXTRAS, {})
        keep_questions(recording, response, self._request["tools"])
        if self._schema:
            self._schema.expect(response, extras.get("parsed", {}))
        await recording.output.emit(extras.get("held", ""), *extras.get("held_parts", ()))
        handoffs = [each.tool_name for each in self._request["handoffs"]]
        await recording.output.show_calls(response, extras.get("finish"), handoffs)
        return response, extras

    def stop(self) -> bool:
        """Ends the step with the events so far. Returns False if the model is not being called."""
        if self._deadline and not self._deadline.expired():
            self._deadline.reschedule(0)
        return self._deadline is not None

    async def _try(self) -> Json:
        if self._first_event():
            # The program has read a part of a failed try, and only a new run of the handler discards that part.
            raise RetryLater(0.001)
        self._events, self._held, self._has_begun, self._has_reported = [], [], False, False
        self._blocks = self._recording.output.target.blocks()
        try:
            with checking_finish_reason(self._model) as responses:
                response, extras = await self._respond_in_time()
                if response["output"]:
                    responses.require_data()
        except Exception as error:
            # The SDK does not retry a stream after such an event, so a later run needs one too.
            if begun := self._first_event():
                vars(error)["first_stream_event"] = begun | ({"deltas": [""]} if "deltas" in begun else {})
            raise
        extras["parsed"] = self._schema.parse(response) if self._schema else None
        await self._emit(self._blocks.close(), begins=True)
        if self._recording.output.target.has_parts:
            extras |= {"held_parts": self._held or None, "finish": self._reasons[-1] if self._reasons else None}
        else:
            extras["held"] = self._held[0] if self._held else None
        extras["events"] = self._events or None
        extras = {name: value for name, value in extras.items() if value is not None}
        return response | {EXTRAS: extras} if extras else response

    def _first_event(self) -> Json | None:
        return next((each for each in self._events if each["type"] not in OPENING_EVENTS), None)

    async def _respond_in_time(self) -> tuple[Json, Json]:
        try:
            async with asyncio.timeout(self._timeout_s) as deadline:
                self._deadline = deadline
                if self._on_event or self._forces_stream():
                    with contextlib.suppress(NotImplementedError):
                        return await self._stream()
                return await self._get_whole()
        except ModelBehaviorError as error:
            if not self._has_reported and (usage := usage_of_error(error)):
                self._report(usage)
            raise
        except TimeoutError:
            if not deadline.expired():
                raise
            if self._recording.is_stream_cancelled:
                return {"output": []}, {"is_cancelled": True}
            raise ModelTimeoutError(self._timeout_s or 0) from None
        finally:
            self._deadline = None

    def _forces_stream(self) -> bool:
        is_wanted = self._recording.output.target.forces_stream(self._recording.options.stream)
        return is_wanted and not overrides_get_response(self._model)

    async def _stream(self) -> tuple[Json, Json]:
        model, request, is_checked = self._model, self._request, self._recording.options.requires_finish_reason
        check = partial(CheckedChunks, watch_next_streams(), self._reasons.append)
        stream = checked_stream(model, request, check) if is_checked else model.stream_response(**request)
        last, items = None, []
        async with contextlib.AsyncExitStack() as stack:
            if inspect.isasyncgen(stream):
                stack.push_async_callback(stream.aclose)
            async for event in await stream if inspect.isawaitable(stream) else stream:
                if event.type in TERMINAL_EVENTS:
                    last, usage = event, usage_of(getattr(event, "response", None))
                    if event.type == "response.completed" or usage.input_tokens or usage.output_tokens:
                        self._report(usage)
                else:
                    # Time that a slow reader takes is no silence of the model.
                    note_stream_end()
                    await self._pass_on(event)
                if event.type == "response.output_item.done":
                    items.append(event.item)
                note_chunk(is_text=event.type == "response.output_text.delta" and bool(event.delta))
        if last is None:
            raise ModelBehaviorError("Model did not produce a final response!") from ConnectionError(
                "the stream is cut"
            )
        if last.type != "response.completed":
            reason = last.response.error or last.response.incomplete_details if hasattr(last, "response") else last
            raise ModelBehaviorError(f"the model's stream has ended with `{last.type}`: {reason}")
        return json_of(last.response.model_copy(update={"output": last.response.output or items})), details_of(last)

    async def _get_whole(self) -> tuple[Json, Json]:
        whole: ModelResponse = await observed_response(self._model, self._request)
        self._report(whole.usage)
        usage = USAGE.dump_python(whole.usage, mode="json")
        response = {
            "id": whole.response_id or FAKE_RESPONSES_ID,
            "output": list(map(json_of, whole.output)),
            "usage": {name: usage[name] for name in USAGE_FIELDS},
        }
        events = [each for each in derived_events(response) if self._on_event or each["type"] not in SILENT_EVENTS]
        for event in stored_events(events):
            await self._pass_on(event)
        return response, {name: getattr(whole, name) for name in (*RESPONSE_DETAILS, *TURN_DETAILS)} | {"usage": usage}

    async def _pass_on(self, event: Any) -> None:
        if self._on_event:
            if not self._events:
                self._replay.note_start()
            self._replay.note_outcomes(self._events)
            append_event(self._events, event)
            self._on_event(event)
        if self._recording.output.target.has_text:
            await self._emit(chunks_of_event(event, self._blocks, has_text=self._is_emitted))

    async def _emit(self, chunks: list[Chunk], *, begins: bool = False) -> None:
        """A try that fails before its first chunk emits nothing, so that its repetition needs no new run."""
        output = self._recording.output
        if (chunks or begins) and not self._has_begun:
            chunks, self._has_begun = [parts.START_STEP, *chunks], True
        hold(self._held, (each for each in chunks if output.target.has_parts or isinstance(each, str)))
        if self._held and output.is_open:
            held, self._held = self._held, []
            await output.target.emit(*held)

    def _report(self, usage: Usage) -> None:
        self._has_reported = True
        tokens = usage.input_tokens, usage.output_tokens, usage.input_tokens_details.cached_tokens
        self._recording.run.options.report_usage(self._name, ModelUsage(*tokens, raw=usage))


def usage_of(response: object) -> Usage:
    usage = getattr(response, "usage", None)
    return Usage(requests=1, **{name: value for name in USAGE_FIELDS if (value := getattr(usage, name, None))})


def overrides_get_response(model: object) -> bool:
    """Whether a stream would bypass the program's own code, such as a fallback in a subclass."""
    for owner in model, *type(model).__mro__:
        if methods := getattr(owner, "__dict__", {}).keys() & {"get_response", "stream_response"}:
            return methods == {"get_response"}
    return False
