"""Finds the unused files, and removes them."""
