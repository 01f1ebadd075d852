"""The file store on the disk."""
