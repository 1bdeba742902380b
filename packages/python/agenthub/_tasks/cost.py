"""Checks the estimated cost, the reported cost and the budget of a task."""

MAX_COST = 2**32 - 1
# The largest integer that JSON and the TypeScript SDK represent exactly.
MAX_BUDGET = 2**53 - 1


def check_cost(cost: object) -> None:
    """Raises ValueError unless the cost is an integer in range."""
    if isinstance(cost, bool) or not isinstance(cost, int) or not 0 <= cost <= MAX_COST:
        raise ValueError(f"a cost must be an integer from 0 to {MAX_COST}, not {cost!r}")


def check_budget(budget: object) -> None:
    """Raises ValueError unless the budget is an integer in range."""
    if isinstance(budget, bool) or not isinstance(budget, int) or not 0 <= budget <= MAX_BUDGET:
        raise ValueError(f"a budget must be an integer from 0 to {MAX_BUDGET}")
