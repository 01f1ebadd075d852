"""Migrations of the state that earlier releases have stored."""
