"""Errors, futures, threads and argument checks, which know nothing of tasks or connections."""
