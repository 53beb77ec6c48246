"""Benchmarks of `respkv http`: request rate, many connections, and dashboard tabs."""
