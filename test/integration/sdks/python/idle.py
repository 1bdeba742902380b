"""Stays connected until it is killed."""

import sys

from agenthub import Hub

Hub(sys.argv[1], "patient").wait()
