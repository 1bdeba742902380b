"""Runs the steps and the waits of a handler."""
