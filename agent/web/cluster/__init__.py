"""Requests that other heads answer: one head with X-Head, or all with `?scope=cluster`."""
