"""Records and their operations, cleaning, backups."""
