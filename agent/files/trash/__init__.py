"""Removed files, until they expire."""
