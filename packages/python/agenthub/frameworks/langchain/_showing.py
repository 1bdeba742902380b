"""What an invocation of an agent emits between its steps.

A result is emitted when the next model call begins, or when the agent ends. All middleware has changed it by then.
"""

from collections.abc import Collection, Sequence

from langchain_core.messages import AIMessage, BaseMessage

from agenthub.frameworks._shared import parts
from agenthub.frameworks._shared.output import Output
from agenthub.frameworks.langchain._parts import closing_parts, result_part
from agenthub.frameworks.langchain._transforms import Transformers


class Showing:
    def __init__(self, output: Output, transformers: Transformers) -> None:
        self.output, self._transformers = output, transformers
        self.open: list[str] = []
        """The ids of the emitted calls without a result."""
        self.denied: set[str | None] = set()
        self._held: list[AIMessage] = []
        self._hidden: Collection[str | None] = ()

    def add_response(
        self, messages: Sequence[AIMessage], hidden: Collection[str | None], *, has_text: bool, is_held: bool
    ) -> None:
        """If the response `is_held`, its step has emitted nothing, because middleware around the step may change it."""
        self._hidden = hidden
        if is_held:
            self._held = list(messages) if has_text else []
            return
        for message in messages:
            self._close(message)

    def catch_up(self, messages: Sequence[BaseMessage]) -> None:
        """`messages` are those of the state."""
        held, self._held = {each.id for each in self._held}, []
        for message in messages if held else ():
            if isinstance(message, AIMessage) and message.id in held:
                blocks = self.output.blocks(message.id or "")
                self.output.emit(parts.START_STEP, *blocks.text(str(message.text)), *blocks.close())
                self._close(message)
        for call_id in list(self.open):
            if part := parts.tool_denial(call_id) if call_id in self.denied else result_part(call_id, messages):
                self.open.remove(call_id)
                self.output.emit(part)
        self.denied.clear()

    def _close(self, message: AIMessage) -> None:
        if self.output.has_parts:
            self.open += [each["id"] for each in message.tool_calls if each["id"] and each["id"] not in self._hidden]
            self.output.emit(*map(self._transformers.redacted_part, closing_parts(message, self._hidden)))
