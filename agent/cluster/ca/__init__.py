"""This head's CA, and its rotation."""
