"""This head's member of etcd: its files, its unit, its vote, and the changes of all members."""
