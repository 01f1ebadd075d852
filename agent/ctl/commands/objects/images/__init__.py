"""cw-headctl images."""
