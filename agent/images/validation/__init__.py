"""Checks the files and values that a change gives to an object, and words the warnings."""
