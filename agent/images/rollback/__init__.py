"""Rolls back the last change of a boot configuration."""
