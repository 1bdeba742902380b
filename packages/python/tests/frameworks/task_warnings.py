def assert_warns(task, warns=None):
    """`warns` is a part of the only replay warning. A refusal inside a step also leaves `unstored` on its dead letter."""
    warnings = [each for each in task.replay_warnings if (task.state, each.kind) != ("dead", "unstored")]
    assert [warns in each.message for each in warnings] == ([True] if warns else []), warnings
