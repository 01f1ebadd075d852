"""Follows the files and the boot sets of an object to all heads."""
