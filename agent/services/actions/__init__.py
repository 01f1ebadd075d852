"""Starts, stops, restarts, reloads, enables and disables services, and explains the results."""
