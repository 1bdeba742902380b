"""What the adapters share. It imports no framework."""

from agenthub._tasks.failures import mark_permanent
from agenthub.frameworks._shared.agent_run import AgentRun
from agenthub.frameworks._shared.approvals import (
    APPROVAL_SCHEMA,
    Approval,
    approval_of,
    approval_question,
    ask_approval,
    is_asked,
)
from agenthub.frameworks._shared.approvers import AnswerersOption, ApprovalRequest
from agenthub.frameworks._shared.calling import dispatch, resolved
from agenthub.frameworks._shared.identity import run_key
from agenthub.frameworks._shared.options import (
    DEFAULT_STALL_TIMEOUT_S,
    CostFunction,
    HookErrorsOption,
    ModelUsage,
    Options,
    StateOption,
)
from agenthub.frameworks._shared.output import Output, OutputMode, StreamOption, run_output
from agenthub.frameworks._shared.refusals import is_signal, refuse, warn
from agenthub.frameworks._shared.stalls import StreamStalled, note_chunk, note_stream_end, watched
from agenthub.frameworks._shared.steps import is_recorded, recorded_step, was_kept_by_step_replay
from agenthub.frameworks._shared.values import dump_value, load_value

__all__ = [
    "APPROVAL_SCHEMA",
    "DEFAULT_STALL_TIMEOUT_S",
    "AgentRun",
    "AnswerersOption",
    "Approval",
    "ApprovalRequest",
    "CostFunction",
    "HookErrorsOption",
    "ModelUsage",
    "Options",
    "Output",
    "OutputMode",
    "StateOption",
    "StreamOption",
    "StreamStalled",
    "approval_of",
    "approval_question",
    "ask_approval",
    "dispatch",
    "dump_value",
    "is_asked",
    "is_recorded",
    "is_signal",
    "load_value",
    "mark_permanent",
    "note_chunk",
    "note_stream_end",
    "recorded_step",
    "refuse",
    "resolved",
    "run_key",
    "run_output",
    "warn",
    "was_kept_by_step_replay",
    "watched",
]
