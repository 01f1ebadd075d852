"""systemd over D-Bus: units, jobs and their signals."""
