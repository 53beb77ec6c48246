"""Benchmarks of Lua scripts: CPU per call, cost on followers, and delay to other clients."""
