"""The layout of the state directory."""
