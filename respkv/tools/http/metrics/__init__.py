"""Converts the replies of a node to Prometheus metrics."""
