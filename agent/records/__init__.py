"""The record store, on SQLite and on etcd."""
