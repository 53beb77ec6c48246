"""Converts between JSON and stored bytes, in worker processes if there is much of it."""
