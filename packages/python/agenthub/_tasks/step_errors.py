"""The exceptions that a step or a wait raises in every run of its handler."""


class StepError(Exception):
    """The function of a step has raised an exception. Later runs of the handler get the same error from the journal.

    In the run that has called the function, `__cause__` is the original exception. Use it only for logs, and decide by
    `type` and `message`, so that all runs take the same branch.
    """

    def __init__(self, step: str, type: str, message: str, permanent: bool = False) -> None:
        # Pass all arguments, because unpickling recreates the exception from them.
        super().__init__(step, type, message, permanent)
        self.step = step
        """The name of the step."""
        self.type = type
        """The class name of the original exception, such as `ValueError`."""
        self.message = message
        """The message of the original exception."""
        self.permanent = permanent
        """Whether the task is dead-lettered at once if the handler does not catch this error."""

    def __str__(self) -> str:
        return ": ".join(filter(None, (f"the step {self.step!r} has failed", self.type, self.message)))


class AnswerTimeout(Exception):
    """No answer has arrived within the `timeout_s` of `Job.ask` or `Job.receive`.

    Unless the handler catches it, the task fails permanently, because a retry would get the same timeout.
    """
