"""The objects of the platform, which refer to files of the store."""
