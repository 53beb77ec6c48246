"""Pub/sub between nodes: relaying, ordering and counting, and the detection of gaps."""
