"""Benchmarks of Lua scripts: CPU a call, cost on followers, and delay to other clients."""
