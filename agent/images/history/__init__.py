"""What a version of a boot configuration is, and how its history is stored."""
