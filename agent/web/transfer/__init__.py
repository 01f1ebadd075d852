"""Files as the body of a request or of a response."""
