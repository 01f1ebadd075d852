"""The commands for objects and their files."""
