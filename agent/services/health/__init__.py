"""Health checks: whether a service that runs also answers."""
