"""Tasks, results, progress reports and events: their types, their checks and their spans."""
