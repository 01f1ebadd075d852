"""Which requests are served, and the log of those that are served or refused."""
