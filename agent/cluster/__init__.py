"""Joining, leaving and recovering a cluster, and the members of etcd."""
