"""One conversation for the tests of all adapters' output: parallel calls, an error, an approval and a denial."""

from mock_provider import Call, Reply, turns
from reading import FAILED, STEP

LARGE = "x" * 300_000
MODEL = turns(
    Reply("Let me look.", [Call("look", {"item": "hat"}), Call("broken"), Call("export")], reasoning="I need data."),
    [Call("look", {"item": "cap"}), Call("pay", {"euros": 5}), Call("pay", {"euros": 900})],
    Reply("All done.", reasoning="That is all."),
)


def answer(_tool, arguments):
    return "900" not in str(arguments)


async def look(item: str) -> dict:
    """Looks an item up."""
    return {"item": item, "left": 2}


async def export() -> str:
    """Has a result that is larger than a chunk."""
    return LARGE


async def pay(euros: int) -> str:
    """Pays."""
    return f"paid {euros}"


def expected():
    return [
        STEP,
        ("reasoning", "I need data."),
        ("text", "Let me look."),
        ("look", {"item": "hat"}, {"item": "hat", "left": 2}),
        ("broken", {}, FAILED),
        ("export", {}, LARGE),
        STEP,
        ("look", {"item": "cap"}, {"item": "cap", "left": 2}),
        ("pay", {"euros": 5}, "asked", "paid 5"),
        ("pay", {"euros": 900}, "asked", "denied"),
        STEP,
        ("reasoning", "That is all."),
        ("text", "All done."),
        ("finish", "stop"),
    ]


def said(text):
    return [STEP, ("text", text), ("finish", "stop")]
