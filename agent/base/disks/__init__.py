"""Local disks: calls that may hang, durable writes, mounts and free space."""
