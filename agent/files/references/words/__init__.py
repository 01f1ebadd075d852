"""From a text to its words. Fields of objects and text files are read alike. Pure."""
