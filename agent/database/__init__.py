"""Cleans, checks, backs up and restores the database."""
