"""Makes, lists and revokes tokens."""
