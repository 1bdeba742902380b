"""A case in terms that all frameworks share, and its generator. Each default is the simplest choice."""

import random
from dataclasses import asdict, dataclass, replace

CALLS = "pay 1", "invalid arguments", "pay 2", "look", "broken arguments", "unknown tool"
ANSWERS = "answer", "invalid output", "empty", "refusal", "status 400", "status 500"


@dataclass(frozen=True)
class Case:
    turns: tuple = ()
    """The main model's responses before its answer: a list of parallel `CALLS`, one of `ANSWERS`, or "slow"."""
    ids: str = "unique"
    """Of the calls. They may also be numbered "per response", all "equal", or "missing"."""
    api: str = "chat"
    variant: str = ""
    """Another way to build or run the agent, from the builder's `VARIANTS`."""
    streams: bool = False
    sync_tools: bool = False
    approvals: bool = False
    """Whether payments need one. "pay 2" is refused."""
    output: str = "text"
    fallback: str = ""
    """The "handler" catches the agent's error and pays, or the "framework" has its own means."""
    second_agent: str = ""
    """Runs "after" the main agent, "beside" it, or in its "tool"."""
    limit: str = ""
    allowance: int = 1
    """How many responses or calls the limit allows."""
    timeout: str = ""
    """It fires only in a slow response or a slow tool."""
    wait: str = ""
    release_defaults: str | None = "0.5"
    """The argument `defaults` of the worker that begins the task in the disturbance "release"."""
    disturbance: str = "crash"
    """There is a trial for each point at which it can occur."""
    hour: bool = False
    """Whether an hour passes between runs."""

    @property
    def is_slow(self):
        return "slow" in self.turns or ["slow"] in self.turns

    def choices(self):
        """The fields that differ from their defaults."""
        return {name: value for name, value in asdict(self).items() if value != getattr(Case, name)}


def case_of(seed, builder, disturbances):
    """Draws until the builder supports the case."""
    rng = random.Random(seed)
    while not is_supported(case := draw(rng, builder, disturbances), builder):
        pass
    return case


def draw(rng, builder, disturbances):
    def one_of(*choices):
        return rng.choice(choices)

    def maybe(*choices):
        return one_of(*choices) if rng.random() < 0.6 else ""

    def some_turns():
        return one_of(
            [["invalid arguments"], ["pay 1"]],
            [[one_of("invalid arguments", "broken arguments")], [one_of("pay 1", "pay 2")]],
            [[one_of("pay 1", "pay 2")]],
            [[one_of(*calls)]],
            [rng.choices(calls, k=one_of(2, 3))],
            [one_of(*ANSWERS)],
            [one_of(*slow_turns(builder, timeout) or ["invalid output"])],
        )

    timeout, second_agent, limit = maybe(*builder.TIMEOUTS), maybe("after", "beside", "tool"), maybe(*builder.LIMITS)
    calls = [*CALLS, *["delegate"] * (4 if second_agent == "tool" else 0)]
    return Case(
        turns=[turn for _ in range(one_of(1, 2, 2, 3)) for turn in some_turns()],
        ids=one_of("unique", "per response", "equal", "missing"),
        api=one_of("chat", "responses"),
        variant=maybe(*builder.VARIANTS),
        streams=one_of(False, True),
        sync_tools=one_of(False, True),
        approvals=one_of(False, True),
        output=one_of("text", *builder.OUTPUTS),
        fallback=maybe("handler", "framework"),
        second_agent=second_agent,
        limit=limit,
        allowance=one_of(1, 2, 3, 4) if limit else 1,
        timeout=timeout,
        wait=maybe("question", "sleep"),
        release_defaults=one_of("0.5", None),
        disturbance=one_of(*disturbances),
        hour=one_of(False, True, True, True),
    )


def slow_turns(builder, timeout):
    """A slow tool is called alone, because its timeout would race with the other calls."""
    return [{"model": "slow", "tool": ["slow"]}[each] for each in builder.TIMEOUTS.get(timeout, ())]


def is_supported(case, builder):
    # The clock jumps for all agents of this process, and not in the process of a release.
    if case.is_slow and (case.second_agent == "beside" or case.disturbance == "release"):
        return False
    # A model's timeout counts as an outage, so the call runs again if the next call meets an outage too.
    if "slow" in case.turns and case.timeout != "run" and (case.second_agent, case.disturbance) == ("after", "error"):
        return False
    endless = [turn for turn in ("slow", ["slow"]) if turn not in slow_turns(builder, case.timeout)]
    return not any(turn in case.turns for turn in endless) and builder.is_supported(case)


def simpler_than(case):
    """Yields each case that lacks one turn, one parallel call or one option."""
    turns = list(case.turns)
    for at in reversed(range(len(turns))):
        yield replace(case, turns=turns[:at] + turns[at + 1 :])
    for name in sorted(case.choices().keys() - {"turns"}):
        yield replace(case, **{name: getattr(Case, name)})
    for at, turn in enumerate(turns):
        for call in range(len(turn)) if isinstance(turn, list) and len(turn) > 1 else ():
            yield replace(case, turns=[*turns[:at], turn[:call] + turn[call + 1 :], *turns[at + 1 :]])
