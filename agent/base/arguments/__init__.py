"""Command lines, for both the agent and cw-headctl."""
