"""The development mode of the `run` command."""
