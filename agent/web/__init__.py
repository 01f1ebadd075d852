"""The HTTP server: authorization, the envelope, streams, OpenAPI."""
