"""cw-headctl heads."""
