"""The form of the output: at a terminal, in a pipe, and as JSON."""
