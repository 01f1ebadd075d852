"""The text files of the store and of other heads: reading them, and remembering them."""
