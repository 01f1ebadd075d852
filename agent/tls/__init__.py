"""This head's CA and certificate, and the checks of other heads' certificates."""
