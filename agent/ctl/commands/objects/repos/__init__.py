"""cw-headctl repos."""
