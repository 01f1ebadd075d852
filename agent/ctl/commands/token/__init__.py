"""cw-headctl token."""
