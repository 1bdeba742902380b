"""Checks the estimated and the reported cost of a task."""

MAX_COST = 2**32 - 1


def check_cost(cost: object) -> None:
    """Raises ValueError unless the cost is an integer in range."""
    if isinstance(cost, bool) or not isinstance(cost, int) or not 0 <= cost <= MAX_COST:
        raise ValueError(f"a cost must be an integer from 0 to {MAX_COST}, not {cost!r}")
