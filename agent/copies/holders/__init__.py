"""Which head has which file: each head's inventory, the survey of all heads, and its findings."""
