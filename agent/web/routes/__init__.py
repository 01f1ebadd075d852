"""The routes of the server itself: health checks, metrics and OpenAPI."""
