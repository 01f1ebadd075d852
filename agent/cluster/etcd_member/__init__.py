"""This head's etcd member: its files, its unit, its vote, and the changes of all members."""
