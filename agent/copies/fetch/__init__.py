"""Transfers one file to this head, and keeps the files that an unfinished transfer needs."""
