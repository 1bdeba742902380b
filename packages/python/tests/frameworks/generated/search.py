"""Compares the case of a seed, and shrinks it if it fails. test/README.md describes the variables."""

import json
import os
import shlex
import sys
import time
from functools import cache, partial

from prerequisites import ROOT

from agenthub import TaskFailedError
from generated.cases import Case, case_of, is_supported, simpler_than
from generated.clock import CLOCK
from generated.model import without_random_ids
from generated.program import is_approved, program_of
from generated.release import Release
from generated.world import CaseWorld

# With Pydantic AI, these have a timeout before a wait, a streaming fallback model, and a call corrected under its id.
FIXED_SEEDS = 1, 4, 27
FIRST, _, LAST = os.environ.get("AGENT_SEEDS", "").partition("-")
GIVEN_CASE = os.environ.get("AGENT_CASE")
SEEDS = [0] if GIVEN_CASE else range(int(FIRST), int(LAST or FIRST) + 1) if FIRST else FIXED_SEEDS
BASELINE = os.environ.get("BASELINE")
DISTURBANCES = "crash", "error", *(["release"] if BASELINE else [])
# The suites end a test after three minutes.
SHRINKING_S = 90


def search(compare, builder, seed, test_file):
    """Raises AssertionError with the command that repeats the simplest case that still fails."""
    case = Case(**json.loads(GIVEN_CASE)) if GIVEN_CASE else case_of(seed, builder, DISTURBANCES)
    attempt = partial(failure_of, compare, builder)
    if failure := attempt(case):
        case, failure = (case, failure) if GIVEN_CASE else shrink(case, failure, builder, attempt)
        raise AssertionError(f"To repeat: {command_for(case, test_file)}") from failure


@cache
def release_for(builder):
    """One process serves all cases, because a framework takes seconds to load."""
    return Release(BASELINE, builder)


def failure_of(compare, builder, case):
    release = release_for(builder) if case.disturbance == "release" else None
    world_of = partial(CaseWorld, case, release)
    try:
        with CLOCK.installed():
            compare(program_of(builder), None, normalize=without_random_ids, world_of=world_of, answer=is_approved)
    except (AssertionError, TaskFailedError) as failure:
        return failure
    return None


def shrink(case, failure, builder, attempt):
    deadline, passing = time.monotonic() + SHRINKING_S, set()
    while True:
        # What the last failure has needed is probably still needed, so try the other changes first.
        candidates = sorted(simpler_than(case), key=lambda each: difference(case, each) in passing)
        for simpler in candidates:
            if time.monotonic() > deadline:
                return case, failure
            if is_supported(simpler, builder) and (found := attempt(simpler)):
                case, failure = simpler, found
                break
            passing.add(difference(case, simpler))
        else:
            return case, failure


def difference(case, simpler):
    return next(f"{name}={value}" for name, value in vars(simpler).items() if value != getattr(case, name))


def command_for(case, test_file):
    variables = {name: os.environ[name] for name in ("PYTHONPATH", "BASELINE") if name in os.environ}
    variables["AGENT_CASE"] = json.dumps(case.choices())
    words = [f"{name}={shlex.quote(value)}" for name, value in variables.items()]
    return " ".join([*words, os.path.relpath(sys.executable, ROOT), "-m pytest", os.path.relpath(test_file, ROOT)])
