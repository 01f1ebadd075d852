"""The record store of a cluster."""
