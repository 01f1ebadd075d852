"""Joining, leaving and recovering a cluster, and the etcd members."""
