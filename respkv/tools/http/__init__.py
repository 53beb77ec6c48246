"""The HTTP server: REST API, metrics and dashboard, in a separate Redis client process."""
