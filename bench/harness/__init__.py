"""Shared parts of the benchmarks: server processes, load generators and clients."""
