"""The output at a terminal, in a pipe and as JSON, and the questions. It knows no command."""
