"""Cuts the result of a step into parts for writes, and joins the parts of a journal."""

from agenthub.v1 import stream_pb2


def split_result(step: stream_pb2.Step, result: bytes, part_bytes: int) -> list[stream_pb2.StepPart]:
    """Puts the end of the result into the step, and returns the parts that must precede the step."""
    last = max(len(result) - 1, 0) // part_bytes * part_bytes
    step.result_bytes, step.result = len(result), result[last:]
    return [
        stream_pb2.StepPart(step=step.id, offset=offset, result=result[offset : offset + part_bytes])
        for offset in range(0, last, part_bytes)
    ]


class ResultParts:
    """The parts whose steps have not been read yet."""

    def __init__(self) -> None:
        self._by_step: dict[str, list[bytes]] = {}

    def add(self, part: stream_pb2.StepPart) -> None:
        if part.offset == 0:
            self._by_step[part.step] = []
        self._by_step.setdefault(part.step, []).append(part.result)

    def take(self, step: stream_pb2.Step) -> bytes | None:
        """The whole result of the step, or None if a part is missing."""
        # A run that was cut off may have left parts for a step whose result now has none.
        parts, end = self._by_step.pop(step.id, ()), step.result
        result = end if len(end) == step.result_bytes else b"".join((*parts, end))
        return result if len(result) == step.result_bytes else None
