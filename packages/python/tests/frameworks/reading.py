"""Reads the output of a program as a chat page does, and compares it between disturbed and undisturbed runs."""

import contextlib
import json
from dataclasses import replace

from differential import World, run_durably
from mock_provider import MockProvider, Reply

STEP = ("step",)
FAILED = {"error": "The tool call has failed."}


class Reader:
    def __init__(self, harness, hub):
        self._harness, self._hub = harness, hub

    def run(self, program, model, *, answer=lambda *_: True, output="parts", crash_after=None, fails=False):
        """Returns the world, with the `chunks` that a reader keeps, their `parts`, and all that was `stored`."""
        with MockProvider() as provider:
            provider.reset(model)
            world = World(provider, answer, durable=True)
            if not fails:
                world.keeping_error = lambda _: contextlib.nullcontext()
            run_durably(self._harness, self._hub, program, world, crash_after, {}, output)
            assert provider.mistakes == []
        world.chunks = kept_chunks(world.run.events)
        world.parts = parts_of(world.chunks, [each.json() for each in world.run.questions])
        world.stored = "".join(each.content.text() for each in world.run.events if each.kind == "output")
        return world

    def check(self, program, model, **options):
        """Returns the parts, which must be the same after a crash at each step, and after a cut of each response."""
        calm = self.run(program, model, **options)
        assert calm.warnings == []
        others = {
            f"a crash at step {number} ({step.name})": self.run(program, model, crash_after=number, **options)
            for number, step in enumerate(calm.run.steps, 1)
        }
        others["cut responses"] = self.run(program, cut_at_first(model), **options)
        for cause, other in others.items():
            assert outline(other.chunks) == outline(calm.chunks), f"after {cause}: {outline(other.chunks)}"
            assert (other.parts, other.warnings) == (calm.parts, []), f"after {cause}: {other.parts!r:.2000}"
        plain = self.run(program, model, output="text", **options)
        assert set(outline(plain.chunks)) <= {"text"}
        assert plain.run.output == "".join(chunk for _, chunk in calm.chunks if isinstance(chunk, str))
        silent = self.run(program, model, output=None, **options)
        assert (silent.stored, silent.warnings) == ("", [])
        return calm.parts


def cut_at_first(model):
    def answer(request):
        reply = model(request)
        is_cut = request.body.get("stream") and not request.repeats and isinstance(reply, Reply | str)
        return replace(Reply(reply) if isinstance(reply, str) else reply, cut=True) if is_cut else reply

    return answer


def kept_chunks(events):
    """Each with its step."""
    kept, recent, pieces = [], [], ""
    for event in events:
        if event.kind == "attempt":
            recent, pieces = [], ""
        elif event.kind == "question":
            kept, recent = kept + recent, []
        elif event.kind == "output":
            chunk = event.content.text() if event.content.kind == "text" else event.content.json()
            if isinstance(chunk, dict) and chunk["type"] == "chunk-piece":
                pieces += chunk["text"]
                if not chunk.get("last"):
                    continue
                chunk, pieces = json.loads(pieces), ""
            recent.append((event.step, chunk))
    return kept + recent


def outline(chunks):
    """The types of the chunks. A graph restores a text as one delta, and parallel tools end in any order."""
    kinds = ["text" if isinstance(chunk, str) else chunk["type"] for _, chunk in chunks]
    merged = [
        now for before, now in zip(["", *kinds], kinds) if now != before or now not in ("text", "reasoning-delta")
    ]
    return ["result" if each.startswith(("tool-output", "tool-input-error", "data-")) else each for each in merged]


def parts_of(chunks, questions=()):
    """Like the AI SDK's reader, this fails for a chunk whose block or call has not begun."""
    parts, blocks, texts, calls, finish = [], {}, {}, {}, []
    for step, chunk in chunks:
        match chunk:
            case str():
                if step not in texts:
                    parts.append(texts.setdefault(step, ["text", ""]))
                texts[step][1] += chunk
            case {"type": "start-step"}:
                parts.append(STEP)
            case {"type": "text-start" | "reasoning-start" as kind, "id": name}:
                parts.append(blocks.setdefault(name, [kind.removesuffix("-start"), ""]))
                texts |= {step: blocks[name]} if kind == "text-start" else {}
            case {"type": "text-delta" | "reasoning-delta", "id": name, "delta": delta}:
                blocks[name][1] += delta
            case {"type": "text-end" | "reasoning-end", "id": name}:
                if blocks.pop(name) is texts.get(step):
                    del texts[step]
            case {"type": "tool-input-available" | "tool-input-error", "toolCallId": name}:
                if not (chunk.get("inBrowser") and name in calls and len(calls[name]) == 2):
                    calls[name] = [chunk["toolName"], chunk["input"]]
                    parts.append(calls[name])
                calls[name] += ["in browser"] if chunk.get("inBrowser") else []
                calls[name] += [{"error": chunk["errorText"]}] if "errorText" in chunk else []
            case {"type": "tool-approval-question", "toolCallId": name, "key": key}:
                assert (key, calls[name][0]) in [(each["toolCallId"], each["tool"]) for each in questions]
                calls[name].append("asked")
            case {"type": "tool-output-available", "toolCallId": name, "output": output}:
                calls[name].append(output)
            case {"type": "tool-output-error", "toolCallId": name, "errorText": text}:
                calls[name].append({"error": text})
            case {"type": "tool-output-denied", "toolCallId": name}:
                calls[name].append("denied")
            case {"type": "finish"}:
                finish = [("finish", chunk.get("finishReason"))]
            case {"type": kind} if kind.startswith(("data-", "source-", "file")):
                parts.append((kind, chunk.get("data") or chunk.get("url")))
    assert blocks == {}
    return [*map(tuple, parts), *finish]
