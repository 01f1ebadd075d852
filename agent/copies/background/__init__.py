"""The loops that run without a command: they fetch missing uploads, and verify checksums."""
