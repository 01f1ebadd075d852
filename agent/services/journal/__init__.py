"""Reads the journal of services, and logs why a service has ended."""
