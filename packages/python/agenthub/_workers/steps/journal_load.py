"""Reads the journal of a delivery, with only those chunks that the run needs."""

from collections.abc import Iterator, Sequence

from agenthub._steps.journal import Journal, fold
from agenthub._steps.output_match import OutputMatch, tentative_start
from agenthub._workers.steps.lease_calls import LeaseCalls
from agenthub.v1 import stream_pb2, task_pb2


def load_journal(start: task_pb2.JournalStart, calls: LeaseCalls) -> tuple[Journal, OutputMatch | None]:
    """May block. The match is set if readers may keep their output."""
    events = list(calls.journal_events())
    journal = fold(events, start.continues_attempt)
    if journal.has_omitted_output and (needed := needed_output(events, journal, start)):
        events = list(with_output(events, needed, calls))
        journal = fold(events, start.continues_attempt)
    return journal, OutputMatch(events) if start.may_keep_output else None


def needed_output(events: Sequence[stream_pb2.StreamEvent], journal: Journal, start: task_pb2.JournalStart) -> set[int]:
    """The indexes of the omitted chunks that the run repeats, or compares with its own."""
    missing = {chunk.step for step_id in journal.steps for chunk in journal.missing_chunks(step_id)}
    compared_from = tentative_start(events) if start.may_keep_output else len(events)
    return {
        index
        for index, event in enumerate(events)
        if event.HasField("omitted_output")
        and (index >= compared_from or any(each.step in missing for each in event.omitted_output.steps))
    }


def with_output(
    events: Sequence[stream_pb2.StreamEvent], needed: set[int], calls: LeaseCalls
) -> Iterator[stream_pb2.StreamEvent]:
    page: Sequence[stream_pb2.StreamEvent] = ()
    first = 0
    for index, event in enumerate(events):
        if index not in needed:
            yield event
            continue
        for number in range(event.omitted_output.first_number, event.omitted_output.last_number + 1):
            if number >= first + len(page):
                first, page = number, calls.events_after(number - 1)
            yield page[number - first]
