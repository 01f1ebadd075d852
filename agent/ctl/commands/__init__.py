"""A module for each command, or a package whose `options.py` declares it."""
