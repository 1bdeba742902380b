"""The sums of tasks and cost in a period."""

from dataclasses import dataclass
from typing import Literal

from agenthub._base.arguments import checked_text, invalid
from agenthub._connection.link import Link
from agenthub._queries.browse import SEARCH_RETRY_S
from agenthub.v1 import broker_pb2

CostGrouping = Literal["fairness_key", "mailbox"]

GROUPINGS = {"fairness_key": broker_pb2.COST_GROUPING_FAIRNESS_KEY, "mailbox": broker_pb2.COST_GROUPING_MAILBOX}


@dataclass(frozen=True)
class CostSum:
    """The tasks and the cost of a period."""

    tasks: int
    """The tasks that have ended in the period. A replayed task counts once for each end."""
    failures: int
    """Those of them that have failed or expired."""
    cost: int | None
    """What handlers have reported in the period, also for unfinished tasks; None if none has reported anything."""
    estimated_cost: int
    """The estimates of the steps that have run without a report. They are not part of `cost`."""


@dataclass(frozen=True)
class CostGroup(CostSum):
    """The sums of one fairness key or mailbox."""

    name: str
    """The key or the mailbox. Empty for the tasks without a key."""


@dataclass(frozen=True)
class CostGap:
    """A period for which the sums may be too low, in Unix milliseconds."""

    since_ms: int
    until_ms: int
    cause: str
    """`not_started`, `deleted`, `erased`, `lost`, `worker_lost`, `old_version` or `lagging`."""


@dataclass(frozen=True)
class CostReport:
    """The result of `Hub.cost`."""

    groups: tuple[CostGroup, ...]
    """The highest cost first."""
    total: CostSum
    since_ms: int
    """With `until_ms`, the period that was summed, in Unix milliseconds."""
    until_ms: int
    gaps: tuple[CostGap, ...]
    """Empty if the history has the whole period."""


def grouping_of(by: CostGrouping) -> int:
    if not isinstance(by, str) or by not in GROUPINGS:
        raise invalid("by", "'fairness_key' or 'mailbox'", by)
    return GROUPINGS[by]


def filter_of(value: str | None, name: str) -> str:
    """On the wire, an empty text means no filter, which would bill one customer for all."""
    if value is not None and not checked_text(value, name):
        raise invalid(name, "a name, or None to sum all tasks", value)
    return value or ""


def load_report(link: Link, query: broker_pb2.GetCostRequest) -> CostReport:
    """All pages of the query."""
    groups: list[CostGroup] = []
    # Several pages may report the same gap, and a gap that is still open grows.
    gaps: dict[tuple[str, int], CostGap] = {}
    while True:
        page = link.call(lambda: link.broker.GetCost, query, retry_s=SEARCH_RETRY_S)
        groups += [CostGroup(*amounts_of(each.sum), each.fairness_key or each.mailbox) for each in page.groups]
        gaps |= {(gap.cause, gap.since_ms): CostGap(gap.since_ms, gap.until_ms, gap.cause) for gap in page.gaps}
        if not page.next_page_token:
            break
        query.page_token = page.next_page_token
    groups.sort(key=lambda group: 1 if group.cost is None else -group.cost)
    total = CostSum(*amounts_of(page.total))
    return CostReport(tuple(groups), total, page.since_ms, page.until_ms, tuple(gaps.values()))


def amounts_of(found: broker_pb2.CostSum) -> tuple[int, int, int | None, int]:
    return found.tasks, found.failures, found.cost if found.HasField("cost") else None, found.estimated_cost
