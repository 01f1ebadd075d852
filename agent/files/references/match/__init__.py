"""From a word, its place and the index of the store to edges. Pure."""
