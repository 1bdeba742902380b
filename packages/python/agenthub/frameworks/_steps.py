"""What an adapter knows and declares about the running step."""

from agenthub._workers.steps.scope import current_scope


def note_checkpoint() -> None:
    """Declares that the running step writes a checkpoint, which a replay from a step can't take back."""
    if scope := current_scope.get():
        scope.saves_state = True


def continue_from_checkpoint() -> None:
    """Declares that the running step may omit calls of its earlier runs."""
    if (scope := current_scope.get()) and not scope.omits_calls:
        with scope.shared.lock:
            scope.continue_from_state()
