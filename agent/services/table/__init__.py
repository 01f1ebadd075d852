"""The table of all services: it follows systemd, and reports each change to clients and to the journal."""
