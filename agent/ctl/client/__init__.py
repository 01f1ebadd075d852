"""The client of the agent: the connection, and typed requests and answers."""
