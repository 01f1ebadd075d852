"""What the agent and its clients share: the declaration of endpoints, common wire types, and JSON."""
