"""cw-headctl services."""
