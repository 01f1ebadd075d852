"""Which files are needed, and why: one graph from the objects through the text files, marked from its roots."""
