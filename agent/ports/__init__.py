"""Protocols for everything outside the agent's logic. Their docstrings are the contract."""
