"""How a task's output stores the chunks of a UI message stream."""

# A task with this header and value asks the adapters for the parts of their messages.
OUTPUT_HEADER = "agenthub-output"
PARTS = "parts"

# The type of a chunk that holds a piece of another chunk's JSON text.
PIECE = "chunk-piece"
# The type of a chunk that names the tool call to which the next approval refers.
QUESTION_LINK = "tool-approval-question"
