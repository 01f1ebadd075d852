"""cw-headctl setup."""
