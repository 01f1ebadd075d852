"""Sends and receives heartbeats, and decides which heads are down."""
