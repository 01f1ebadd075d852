"""Decides the state of one service, its problems and the next command. Pure."""
