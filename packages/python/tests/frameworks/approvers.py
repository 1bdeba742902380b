"""What the tests of all adapters expect of an agent that calls `refund(euros=40)` after an approval."""

from agenthub import App
from agenthub.frameworks import approvals
from agenthub.testing import OnBehalfOf

SEEN = []


def refund(euros: int) -> str:
    """Pays the customer."""
    SEEN.extend((each.tool, each.approved, each.answered_by, each.on_behalf_of) for each in approvals())
    return "paid"


def by_amount(call):
    return [f"group:{call.tool}-{call.arguments['euros']}"]


def run_with(harness, program, *answers):
    app = App()

    @app.handler("type:support")
    async def support(question: str) -> None:
        await program()

    SEEN.clear()
    return harness.run(app, "type:support", "Hello", answers=answers, check=bool(answers))


def expect_restricted(harness, program):
    assert run_with(harness, program, OnBehalfOf("eva", True)).answerers == [["group:refund-40"]]
    assert SEEN == [("refund", True, "loopback", "eva")]
