"""What cw-headctl reads and writes on this machine, without the agent."""
