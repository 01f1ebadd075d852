"""Open connections: how they are accepted and limited, and the streams and transfers that keep one busy."""
