"""This head's copies: what the records expect of each file, and whether the file in the store matches."""
