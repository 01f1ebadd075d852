"""JSON responses: the envelope, error codes and long lists."""
