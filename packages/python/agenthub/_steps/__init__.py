"""The pure logic of durable steps: their ids, their values, and the folds of a task's journal."""
