"""The client that all tools share: connections, routing, retries, and values as commands."""
