"""Which files are needed, and why: one graph from the objects through the text files, marked from its roots.

`docs/developers/reference-search.md` follows an example through the modules, and defines their terms.
"""
