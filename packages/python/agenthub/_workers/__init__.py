"""Runs handlers, and sends their output, their sub-tasks and their results."""
