"""How a task's output stores the chunks of a UI message stream."""

# The type of a chunk that holds a piece of another chunk's JSON text.
PIECE = "chunk-piece"
# The type of a chunk that names the tool call to which the next approval refers.
QUESTION_LINK = "tool-approval-question"
