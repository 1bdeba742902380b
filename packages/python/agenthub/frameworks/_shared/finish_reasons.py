"""The finish reasons with which providers report a failure. A token limit or a content filter is no failure. Pure."""

from dataclasses import dataclass

# test/conformance/sdk/finish-reasons.json names the providers.
OUTAGE_REASONS = {"abort", "aborted", "error", "insufficient_system_resource", "network_error", "timeout"}
# The request may be the cause of these, so each repetition uses an attempt.
INVALID_REASONS = {
    "cancelled",
    "error_limit",
    "failed",
    "malformed_function_call",
    "malformed_model_output",
    "malformed_response",
    "malformed_tool_use",
    "missing_thought_signature",
    "no_image",
    "pup_limited_disabled",
    "schema_enforcement_failed",
    "too_many_tool_calls",
    "unexpected_tool_call",
    "user_cancel",
}


@dataclass(frozen=True)
class ReportedFailure:
    """Each adapter raises it as an error of its framework."""

    reason: str
    is_outage: bool = False

    @property
    def message(self) -> str:
        return f"the provider has reported a failure with the finish reason {self.reason!r}"


def reported_failure(*reasons: object) -> ReportedFailure | None:
    """For the first of the reasons that reports a failure."""
    for reason in reasons:
        if isinstance(reason, str) and (reason.lower() in OUTAGE_REASONS or reason.lower() in INVALID_REASONS):
            return ReportedFailure(reason, reason.lower() in OUTAGE_REASONS)
    return None
