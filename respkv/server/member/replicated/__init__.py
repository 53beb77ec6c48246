"""Replicated mode: the parts that make several nodes behave as one Redis server."""
