"""The HTTP server. `application.py` passes a request through `middlewares.py` to a route of `router.py`."""
