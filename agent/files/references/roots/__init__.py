"""Where a search begins: the objects, what they named a short time ago, and what the configuration keeps."""
