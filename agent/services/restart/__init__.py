"""Automatic restarts: the agent's restart policy and its pauses, and the detection of crash loops."""
