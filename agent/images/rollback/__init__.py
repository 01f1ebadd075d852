"""Records and lists the versions of a boot configuration, and goes back to one."""
