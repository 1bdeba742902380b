"""A server for the providers' APIs in the test's process. It answers as a function of the request, and logs requests."""

import contextlib
import json
import threading
import zlib
from dataclasses import dataclass, field, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from mock_formats import Chat, Responses
from mock_vendors import Anthropic, Bedrock, Google, Interactions

# By a part of the path.
FORMATS = {
    "/chat/completions": Chat(),
    "/messages": Anthropic(),
    "generatecontent": Google(),
    "/interactions": Interactions(),
    "/converse": Bedrock(),
    "/": Responses(),
}


@dataclass(frozen=True)
class Call:
    """A tool call. The default `id` derives from the request, and None is sent as "". Text arguments are not encoded."""

    name: str
    arguments: dict | str = field(default_factory=dict)
    id: str | None = ""


@dataclass(frozen=True)
class Reply:
    """With `cut`, a stream ends before its finish event. With `stall`, it stays silent there."""

    text: str = ""
    calls: list | tuple = ()
    reasoning: str = ""
    finish: str | None = ""
    """One of "length", "content_filter" and "blocked_prompt". Any other reason is sent unchanged."""
    cut: bool = False
    stall: bool = False
    done: bool = False
    """Whether a cut stream still ends with `[DONE]`."""
    delay_s: float = 0
    think_s: float = 0
    """The silence after the first event of a stream."""
    overloaded: bool = False
    """Whether a stream ends with an error event."""
    usage: bool | str = True
    """With "repeated", each chunk of Chat Completions has the usage."""
    refusal: str = ""
    indexes: str = ""
    """Some Chat Completions servers stream tool calls with "equal" indexes, or with "none"."""

    @property
    def is_whole(self):
        return not (self.cut or self.stall or self.overloaded)

    def reason(self, stop, calls, length, blocked):
        """The finish reason, among those of a format."""
        reasons = {"stop": stop, "length": length, "content_filter": blocked, "blocked_prompt": blocked}
        return reasons.get(self.finish, self.finish) if self.finish != "" else calls if self.calls else stop


@dataclass(frozen=True)
class HttpError:
    status: int
    headers: dict = field(default_factory=dict)
    code: str | None = None
    message: str = ""


FAILURES = [
    ("chat", "abort", 1),
    ("chat", "malformed_function_call", 2),
    ("responses", "cancelled", 2),
    ("anthropic", "schema_enforcement_failed", 2),
    ("google", "MALFORMED_FUNCTION_CALL", 2),
    ("bedrock", "malformed_model_output", 2),
]
"""An API, a finish reason that reports a failure, and the attempt that repeats the call."""


class Request:
    """A request to any API. `repeats` counts the equal requests before it."""

    def __init__(self, body, repeats, api, is_streamed):
        self.body, self.repeats, self.model = body, repeats, body.get("model")
        self.is_streamed, body = is_streamed, api.as_chat(body)
        items = body.get("messages") or body.get("input") or []
        items = [{"role": "user", "content": items}] if isinstance(items, str) else items
        kinds = [each.get("role") or each.get("type") for each in items]

        def texts(*wanted):
            return [text_of(each.get("content", each.get("output"))) for each, k in zip(items, kinds) if k in wanted]

        self.system = "\n".join(filter(None, [body.get("instructions"), *texts("system", "developer")]))
        self.prompt = ["", *texts("user")][-1]
        self.results = texts("tool", "function_call_output")
        self.tools = [each.get("function", each).get("name") for each in body.get("tools") or ()]
        by_model = [kind in ("assistant", "function_call", "reasoning") for kind in kinds]
        self.turn = sum(now and not before for before, now in zip([False, *by_model], by_model))


def text_of(content):
    return "".join(part.get("text", "") for part in content) if isinstance(content, list) else content or ""


def turns(*replies):
    """A model that answers by the number of earlier responses, and repeats its last reply. A reply may be a model."""

    def model(request):
        reply = replies[min(request.turn, len(replies) - 1)]
        return reply(request) if callable(reply) else reply

    return model


class MockProvider(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.origin = f"http://127.0.0.1:{self.server_port}"
        self.url = f"{self.origin}/v1"
        self.lock, self.released = threading.Lock(), threading.Event()
        self.reset(turns("done"))
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def reset(self, model):
        """Also ends stalled streams."""
        self.released.set()
        self.model, self.requests, self.mistakes, self.released = model, [], [], threading.Event()

    def __exit__(self, *_):
        self.released.set()
        self.shutdown()
        self.server_close()

    def answer(self, body, api, is_streamed):
        with self.lock:
            request = Request(body, sum(each.body == body for each in self.requests), api, is_streamed)
            self.requests.append(request)
        try:
            reply = self.model(request)
        except Exception as error:  # noqa: BLE001 - the test raises it.
            self.mistakes.append(error)
            reply = HttpError(400, code=repr(error))
        name = f"{zlib.crc32(ascii((request.system, request.prompt)).encode()):08x}_{request.turn}"
        if isinstance(reply, str):
            reply = Reply(reply)
        elif isinstance(reply, Call | list):
            reply = Reply(calls=reply if isinstance(reply, list) else [reply])
        if isinstance(reply, Reply):
            reply = replace(reply, calls=[completed(call, f"call_{name}_{n}") for n, call in enumerate(reply.calls)])
        return reply, name


def completed(call, call_id):
    arguments = call.arguments if isinstance(call.arguments, str) else json.dumps(call.arguments)
    return Call(call.name, arguments, "" if call.id is None else call.id or call_id)


class Handler(BaseHTTPRequestHandler):
    disable_nagle_algorithm = True

    def handle(self):
        with contextlib.suppress(ConnectionError):
            super().handle()

    def log_message(self, *_):
        pass

    def do_POST(self):
        size, released = int(self.headers["content-length"]), self.server.released
        if len(data := self.rfile.read(size)) < size:
            return
        body, path = json.loads(data), self.path.lower()
        api = next(each for part, each in FORMATS.items() if part in path)
        is_streamed = bool(body.get("stream")) or "stream" in path
        reply, name = self.server.answer(body, api, is_streamed)
        if isinstance(reply, HttpError):
            error = api.error(reply, reply.message or f"status {reply.status}")
            self._send(reply.status, "application/json", json.dumps(error).encode(), reply.headers)
            return
        released.wait(reply.delay_s)
        if is_streamed:
            frames = list(map(api.frame, api.events(reply, name, body)))
            self._send(200, api.stream_type, b"".join(frames[:1]), {})
            released.wait(reply.think_s)
            self.wfile.write(b"".join(frames[1:]))
            if reply.stall:
                released.wait()
        elif reply.is_whole:
            self._send(200, "application/json", json.dumps(api.whole(reply, name, body)).encode(), {})

    def _send(self, status, kind, data, headers):
        self.send_response(status)
        for name, value in {"content-type": kind, **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)
