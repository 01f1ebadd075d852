"""The client of the agent: the connection, typed requests and answers, and older agents."""
