"""Publishes tasks, and matches their results to requests."""
