"""A request as handlers see it: its context, its id, the claims of its token, and its audit line."""
