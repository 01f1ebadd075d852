"""Requests to other heads, and who these heads are."""
