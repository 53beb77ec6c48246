"""Latency of three nodes with a simulated round trip between them and a slow fsync."""
