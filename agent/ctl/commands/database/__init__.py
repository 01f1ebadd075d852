"""cw-headctl database."""
