"""cw-headctl config."""
