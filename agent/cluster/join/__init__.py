"""Both sides of a join."""
