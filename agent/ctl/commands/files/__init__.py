"""cw-headctl files."""
