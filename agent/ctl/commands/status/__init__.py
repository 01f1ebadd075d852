"""cw-headctl status."""
