"""Cluster membership (sans-io): bootstrap, join, topology, the hash ring and redirects."""
