"""What the fields of objects name: files, and other objects. Pure."""
