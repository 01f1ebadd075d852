"""Where objects and text files refer to an image, and the marks that record the end of such a reference."""
