"""The list of heads, those that are down, and their eviction."""
