"""Collects the findings of all features."""
