"""cw-headctl logs."""
