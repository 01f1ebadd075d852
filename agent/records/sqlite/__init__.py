"""The record store of a single head, and the format of backups."""
