"""Deterministic simulation of nodes, time, disks and network. Internal: see `respkv.testing`."""
