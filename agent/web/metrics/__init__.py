"""Metrics for Prometheus: their format, and those of the HTTP server itself."""
