"""Reads the operator's files, compares them with the store, and writes them with their object."""
